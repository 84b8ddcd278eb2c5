//! Bytes cross a TLS stream unchanged whatever the sizes of reads and writes, and its end is seen as without TLS.

use std::time::Duration;

use futures_util::FutureExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::records::{SMALL_BYTES, WRITE_BYTES_MAX};
use super::*;
use crate::platform::net::socket_of;
use crate::protocol::frame::FrameReader;
use crate::security::peer::PeerAuth;
use crate::security::tls::testing::{Ca, sockets};

async fn pair() -> (Stream, Stream) {
    let ca = Ca::new("ca", None);
    let auth = PeerAuth::load(&ca.node("node")).unwrap().unwrap();
    let (client, server) = sockets().await;
    tokio::try_join!(auth.connect(client), auth.accept(server)).unwrap()
}

fn pattern(bytes: usize) -> Vec<u8> {
    (0..=250).collect::<Vec<u8>>().repeat(bytes / 251 + 1)[..bytes].to_vec()
}

#[tokio::test]
async fn bytes_arrive_unchanged_with_any_sizes_of_reads_and_writes() {
    let (mut client, mut server) = pair().await;
    let sent = pattern(12 << 20);
    let sizes =
        || [1, 16 << 10, 5, (16 << 10) + 1, 1 << 20, 300, WRITE_BYTES_MAX].into_iter().cycle();
    let writing = async {
        let (mut rest, mut sizes) = (&sent[..], sizes());
        while !rest.is_empty() {
            let some = &rest[..rest.len().min(sizes.next().unwrap())];
            let (first, second) = some.split_at(some.len() / 3);
            let written = client.write_vectored(&[IoSlice::new(first), IoSlice::new(second)]).await;
            rest = &rest[written.unwrap()..];
        }
        client.shutdown().await.unwrap();
    };
    let reading = async {
        let (mut received, mut buffer) = (Vec::new(), vec![0; 1 << 20]);
        for size in sizes().skip(3) {
            match server.read(&mut buffer[..size]).await.unwrap() {
                0 => break,
                bytes => received.extend_from_slice(&buffer[..bytes]),
            }
        }
        received
    };
    assert!(tokio::join!(writing, reading).1 == sent);
}

#[tokio::test]
async fn what_a_full_socket_left_unsent_is_sent_by_a_flush() {
    let (client, mut server) = pair().await;
    let (_input, mut output) = client.into_split();
    let (block, mut accepted) = (pattern(251 << 12), 0);
    let full = loop {
        match output.force_write(&[IoSlice::new(&block[accepted % 251..])]) {
            Ok(bytes) => accepted += bytes,
            Err(error) => break error,
        }
    };
    assert_eq!(full.kind(), ErrorKind::WouldBlock);
    assert!(output.has_unsent());
    let mut received = vec![0; accepted];
    tokio::try_join!(output.flush(), server.read_exact(&mut received)).unwrap();
    assert!(received == pattern(accepted) && !output.has_unsent());
}

#[tokio::test]
async fn stalled_clients_hold_no_more_than_the_budget_and_lose_nothing() {
    let budget = Arc::new(Semaphore::new(2 * WRITE_BYTES_MAX));
    let (block, mut stalled) = (pattern(1 << 20), Vec::new());
    for expected in [WRITE_BYTES_MAX, WRITE_BYTES_MAX, SMALL_BYTES, SMALL_BYTES] {
        let (client, server) = pair().await;
        let (_, mut output) = server.with_budget(&budget).into_split();
        output.flush().await.unwrap();
        let held =
            output.write_with(&[IoSlice::new(&block)], |_, _| Err(ErrorKind::WouldBlock.into()));
        assert_eq!(held.unwrap(), expected);
        stalled.push((client, output, expected));
    }
    // The last two resume while the budget is exhausted, and the first disconnects.
    for (client, output, held) in stalled[1..].iter_mut().rev() {
        assert_eq!(budget.available_permits(), 0);
        let mut received = vec![0; block.len()];
        let writing = async {
            output.write_all(&block[*held..]).await?;
            output.flush().await
        };
        tokio::try_join!(writing, client.read_exact(&mut received)).unwrap();
        assert!(received == block);
    }
    assert_eq!(budget.available_permits(), WRITE_BYTES_MAX);
    drop(stalled);
    assert_eq!(budget.available_permits(), 2 * WRITE_BYTES_MAX);
}

#[tokio::test]
async fn close_notify_ends_the_stream_before_the_socket_closes() {
    let (client, server) = pair().await;
    let (_input, mut output) = client.into_split();
    output.tls.as_mut().unwrap().close();
    output.flush().await.unwrap();
    let mut frames = FrameReader::new(server.into_split().0, 100);
    frames.lost(Duration::ZERO).await;
    assert_eq!(frames.next_length().await.unwrap(), None);
}

#[tokio::test]
async fn waiting_for_the_end_keeps_a_request_that_arrives_instead() {
    let (mut client, server) = pair().await;
    let (mut input, _output) = server.into_split();
    assert!(!input.has_input());
    client.write_all(b"request").await.unwrap();
    input.socket.ready(tokio::io::Interest::READABLE).await.unwrap();
    assert_ne!(input.is_closed_next().now_or_never(), Some(true));
    assert!(input.has_input());
    let mut request = [0; 7];
    input.read_exact(&mut request).await.unwrap();
    assert_eq!((&request, input.has_input()), (b"request", false));
}

#[tokio::test]
async fn a_socket_that_closes_without_close_notify_is_an_end() {
    let (client, mut server) = pair().await;
    let (_input, mut output) = client.into_split();
    output.write_all(b"last").await.unwrap();
    output.socket.shutdown().await.unwrap();
    let mut received = Vec::new();
    server.read_to_end(&mut received).await.unwrap();
    assert_eq!(received, b"last");
}

#[tokio::test]
async fn a_corrupt_record_is_an_error_after_the_bytes_before_it() {
    let (client, mut server) = pair().await;
    let (_input, mut output) = client.into_split();
    output.write_all(b"intact").await.unwrap();
    output.socket.write_all(&[&[23, 3, 3, 0, 32][..], &[7; 32]].concat()).await.unwrap();
    let mut received = Vec::new();
    let error = server.read_to_end(&mut received).await.unwrap_err();
    assert_eq!((&received[..], error.kind()), (&b"intact"[..], ErrorKind::InvalidData));
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn waiting_for_the_rest_of_a_frame_ends_delayed_acknowledgements() {
    let (_client, server) = pair().await;
    let (input, _output) = server.into_split();
    socket_of(&input.socket).unwrap().set_quickack(false).unwrap();
    assert!(!socket_of(&input.socket).unwrap().quickack().unwrap());
    input.expect_more();
    assert!(socket_of(&input.socket).unwrap().quickack().unwrap());
}
