//! Encrypts and decrypts the records of an established TLS session, many per system call.
//!
//! Left to itself, rustls reads 4 KiB per system call and returns one record per read.
//!
//! Invariants:
//! - A connection holds at most [`WRITE_BYTES_MAX`] of unsent records, one incomplete record, and two records of plaintext that
//!   its reader had no space for. An idle connection holds none of them.
//! - With a budget, unsent records beyond [`SMALL_BYTES`] are reserved in it. A write never waits for the budget.
//! - The session's lock is shared only by the two halves of one connection, and is never held while waiting.

use std::cell::RefCell;
use std::io::{self, BufRead, ErrorKind, IoSlice, Write};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use jangbu_panics::sync::Mutex;
use rustls::Connection;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::platform::net::OwnedReadHalf;
use crate::security::tls;

/// One full record with its overhead.
const READ_BYTES_MIN: usize = 17 << 10;
/// Read with one system call. Small enough to stay in the processor's cache until it is decrypted.
const READ_BYTES_MAX: usize = 128 << 10;
/// Encrypted at a time, and written with one system call.
pub(super) const WRITE_BYTES_MAX: usize = 128 << 10;
/// Encrypted at a time while the budget is exhausted.
pub(super) const SMALL_BYTES: usize = 4 << 10;

thread_local! {
    /// Holds records only between a read and their decryption, so all connections of a thread share it.
    static CIPHERTEXT: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_BYTES_MAX]);
}

/// Writes to the socket without waiting.
type Sender<'a> = dyn FnMut(&[IoSlice<'_>]) -> io::Result<usize> + 'a;

/// The receiving side of a session.
pub(super) struct Decryptor {
    session: Arc<Mutex<Connection>>,
    /// Decrypted, but not read yet.
    plaintext: BytesMut,
    /// Nothing follows `plaintext`.
    is_closed: bool,
    /// Returned once `plaintext` has been read.
    error: Option<io::Error>,
}

/// The sending side of a session.
pub(super) struct Encryptor {
    session: Arc<Mutex<Connection>>,
    has_unsent: bool,
    pub(super) budget: Option<Arc<Semaphore>>,
    /// Held while records are unsent.
    reserved: Option<OwnedSemaphorePermit>,
}

pub(super) fn split(mut session: Connection) -> (Decryptor, Encryptor) {
    let has_unsent = session.wants_write();
    // The first request may have arrived with the end of the handshake.
    let mut plaintext = BytesMut::new();
    let is_closed = take_plaintext(&mut session, &mut ReadBuf::new(&mut []), &mut plaintext);
    let session = Arc::new(Mutex::new(session));
    let decryptor = Decryptor { session: Arc::clone(&session), plaintext, is_closed, error: None };
    (decryptor, Encryptor { session, has_unsent, budget: None, reserved: None })
}

impl Decryptor {
    pub(super) fn has_plaintext(&self) -> bool {
        !self.plaintext.is_empty()
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Ready once there is plaintext or the stream has ended, even if `buffer` has no space.
    pub(super) fn poll_read(
        &mut self,
        socket: &mut OwnedReadHalf,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        while self.plaintext.is_empty() && !self.is_closed && buffer.filled().len() == before {
            let received = CIPHERTEXT.with_borrow_mut(|ciphertext| {
                let bytes = buffer.remaining().clamp(READ_BYTES_MIN, READ_BYTES_MAX);
                let mut ciphertext = ReadBuf::new(&mut ciphertext[..bytes]);
                ready!(Pin::new(&mut *socket).poll_read(context, &mut ciphertext))?;
                Poll::Ready(self.decrypt(ciphertext.filled(), buffer))
            });
            if let Err(error) = ready!(received) {
                (self.is_closed, self.error) = (true, Some(error));
            }
        }
        if self.has_plaintext() {
            let bytes = self.plaintext.len().min(buffer.remaining());
            buffer.put_slice(&self.plaintext[..bytes]);
            self.plaintext.advance(bytes);
            if self.plaintext.is_empty() {
                self.plaintext = BytesMut::new();
            }
        } else if buffer.filled().len() == before {
            return Poll::Ready(self.error.take().map_or(Ok(()), Err));
        }
        Poll::Ready(Ok(()))
    }

    fn decrypt(&mut self, mut ciphertext: &[u8], buffer: &mut ReadBuf<'_>) -> io::Result<()> {
        self.is_closed = ciphertext.is_empty();
        let mut session = self.session.lock();
        while !ciphertext.is_empty() && !self.is_closed {
            session.read_tls(&mut ciphertext)?;
            let processed = session.process_new_packets();
            self.is_closed = take_plaintext(&mut session, buffer, &mut self.plaintext);
            processed.map_err(|error| {
                io::Error::new(ErrorKind::InvalidData, tls::Error::from(&error))
            })?;
        }
        Ok(())
    }
}

/// Moves all plaintext of `session` to `buffer`, and what does not fit to `rest`. Returns whether `close_notify` follows it.
fn take_plaintext(session: &mut Connection, buffer: &mut ReadBuf<'_>, rest: &mut BytesMut) -> bool {
    let mut reader = session.reader();
    loop {
        let Ok(chunk) = reader.fill_buf() else { return false };
        if chunk.is_empty() {
            return true;
        }
        let bytes = chunk.len();
        let (fitting, excess) = chunk.split_at(bytes.min(buffer.remaining()));
        buffer.put_slice(fitting);
        rest.extend_from_slice(excess);
        reader.consume(bytes);
    }
}

impl Encryptor {
    pub(super) fn has_unsent(&self) -> bool {
        self.has_unsent
    }

    /// Encrypts the start of `slices` and sends what the socket takes. Returns the bytes encrypted.
    ///
    /// # Errors
    /// `WouldBlock` if earlier records are still unsent; then nothing was encrypted.
    pub(super) fn write(
        &mut self,
        slices: &[IoSlice<'_>],
        send: &mut Sender<'_>,
    ) -> io::Result<usize> {
        while self.has_unsent {
            self.send_some(send)?;
        }
        // rustls walks all slices for each record, so it gets no more than it will take.
        let mut bytes = 0;
        let last = slices.iter().position(|slice| {
            bytes += slice.len();
            bytes >= WRITE_BYTES_MAX
        });
        let slices = last.map_or(slices, |last| &slices[..=last]);
        let bytes = bytes.min(WRITE_BYTES_MAX);
        if self.reserve(bytes) {
            return self.encrypt(slices, WRITE_BYTES_MAX, send);
        }
        let (mut rest, mut written) = (&mut slices.to_vec()[..], 0);
        while written < bytes && !self.has_unsent {
            let encrypted = self.encrypt(rest, SMALL_BYTES, send)?;
            if encrypted == 0 {
                break;
            }
            IoSlice::advance_slices(&mut rest, encrypted);
            written += encrypted;
        }
        Ok(written)
    }

    /// Whether `bytes` may be left unsent.
    fn reserve(&mut self, bytes: usize) -> bool {
        let Some(budget) = self.budget.as_ref().filter(|_| bytes > SMALL_BYTES) else {
            return true;
        };
        let permits = u32::try_from(bytes).unwrap_or(u32::MAX);
        self.reserved = Arc::clone(budget).try_acquire_many_owned(permits).ok();
        self.reserved.is_some()
    }

    fn encrypt(
        &mut self,
        slices: &[IoSlice<'_>],
        bytes_max: usize,
        send: &mut Sender<'_>,
    ) -> io::Result<usize> {
        let mut session = self.session.lock();
        session.set_buffer_limit(Some(bytes_max));
        let encrypted = session.writer().write_vectored(slices)?;
        drop(session);
        match self.send_some(send) {
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            _ => Ok(encrypted),
        }
    }

    /// Sends unsent records, if there are any, with one system call.
    pub(super) fn send_some(&mut self, send: &mut Sender<'_>) -> io::Result<()> {
        let mut session = self.session.lock();
        let sent = session.write_tls(&mut Socket(send));
        self.has_unsent = session.wants_write();
        if !self.has_unsent {
            self.reserved = None;
        }
        if sent? == 0 && self.has_unsent {
            return Err(ErrorKind::WriteZero.into());
        }
        Ok(())
    }

    /// Queues `close_notify`, once.
    pub(super) fn close(&mut self) {
        let mut session = self.session.lock();
        session.send_close_notify();
        self.has_unsent = session.wants_write();
    }
}

struct Socket<'a, 'b>(&'a mut Sender<'b>);

impl Write for Socket<'_, '_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        (self.0)(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

// Not derived: plaintext may hold a password.
impl std::fmt::Debug for Decryptor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Decryptor").field("is_closed", &self.is_closed).finish_non_exhaustive()
    }
}

impl std::fmt::Debug for Encryptor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Encryptor").field("has_unsent", &self.has_unsent).finish_non_exhaustive()
    }
}
