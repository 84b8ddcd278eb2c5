//! Waits for the reader of a pipe. A write succeeds as soon as the pipe has buffered it, so `head -1` would otherwise make
//! a group commit, or a queue accept, every record that fits into that buffer.

use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::{fs, io};

use rustix::event::{Nsecs, PollFd, PollFlags, Timespec, poll};
use rustix::io::{ioctl_fionread, retry_on_intr};

/// The pause between two checks doubles between these.
const PAUSE_NS_MIN: Nsecs = 10_000;
const PAUSE_NS_MAX: Nsecs = 10_000_000;

/// Whether standard output is a pipe.
pub(super) fn is_output() -> bool {
    fs::metadata("/dev/stdout").is_ok_and(|metadata| metadata.file_type().is_fifo())
}

/// Blocks until the reader has taken everything that was written.
///
/// # Errors
/// [`io::ErrorKind::BrokenPipe`] if it has closed the pipe before.
pub(super) fn wait_until_empty(pipe: &impl AsFd) -> io::Result<()> {
    let mut pause_ns = PAUSE_NS_MIN;
    while !is_empty_or_pause(pipe, &mut pause_ns)? {}
    Ok(())
}

/// As [`wait_until_empty`], but it can be cancelled between two checks.
pub(super) async fn emptied(pipe: &impl AsFd) -> io::Result<()> {
    let mut pause_ns = PAUSE_NS_MIN;
    while !is_empty_or_pause(pipe, &mut pause_ns)? {
        tokio::task::yield_now().await;
    }
    Ok(())
}

fn is_empty_or_pause(pipe: &impl AsFd, pause_ns: &mut Nsecs) -> io::Result<bool> {
    if ioctl_fionread(pipe)? == 0 {
        return Ok(true);
    }
    // Without events to wait for, only an error or a hangup ends the pause.
    let mut fds = [PollFd::new(pipe, PollFlags::empty())];
    let pause = Timespec { tv_sec: 0, tv_nsec: *pause_ns };
    let is_closed = retry_on_intr(|| poll(&mut fds, Some(&pause)))? > 0;
    if is_closed && ioctl_fionread(pipe)? > 0 {
        return Err(io::ErrorKind::BrokenPipe.into());
    }
    *pause_ns = (*pause_ns * 2).min(PAUSE_NS_MAX);
    Ok(false)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::io::{self, Read, Write};

    use super::wait_until_empty;

    #[test]
    fn bytes_that_the_reader_leaves_behind_are_not_delivered() {
        let (mut reader, mut writer) = io::pipe().unwrap();
        writer.write_all(b"a").unwrap();
        reader.read_exact(&mut [0]).unwrap();
        wait_until_empty(&writer).unwrap();
        writer.write_all(b"b").unwrap();
        drop(reader);
        assert_eq!(wait_until_empty(&writer).unwrap_err().kind(), io::ErrorKind::BrokenPipe);
    }
}
