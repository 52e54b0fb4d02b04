//! Untimed requests over the Redis protocol, through the client that the tests use.

use super::{KEYS, VALUE_BYTES, key, on_one_thread};
use crate::resp_client::{Connection, Reply, encode};
use std::net::Ipv4Addr;
use tokio::io::AsyncWriteExt;

/// The number of requests in flight while keys are filled.
const PIPELINE: u64 = 512;

/// Gives every key a value. Blocks.
pub(crate) fn fill(port: u16) -> Result<(), String> {
    on_one_thread(async {
        let (mut connection, mut output) = (connect(port).await?, Vec::new());
        for first in (0..KEYS).step_by(PIPELINE as usize) {
            let numbers = first..KEYS.min(first + PIPELINE);
            numbers.clone().for_each(|number| encode_put(&mut output, number));
            send(&mut connection, &mut output).await?;
            for _ in numbers {
                reply(&mut connection).await?;
            }
        }
        Ok(())
    })
}

pub(crate) async fn connect(port: u16) -> Result<Connection, String> {
    Connection::open((Ipv4Addr::LOCALHOST, port).into())
        .await
        .map_err(|error| format!("port {port}: {error}"))
}

/// Writes a key and waits for the acknowledgement.
pub(crate) async fn put(connection: &mut Connection, number: u64) -> Result<(), String> {
    let mut output = Vec::new();
    encode_put(&mut output, number);
    send(connection, &mut output).await?;
    reply(connection).await.map(drop)
}

/// Sends one command and returns its reply.
pub(crate) async fn ask(connection: &mut Connection, words: &[&str]) -> Result<Reply, String> {
    connection.send(&[words]).await.map_err(|error| error.to_string())?;
    reply(connection).await
}

pub(super) fn encode_put(output: &mut Vec<u8>, number: u64) {
    encode(output, &[b"SET", key(number).as_bytes(), &[b'v'; VALUE_BYTES]]);
}

async fn send(connection: &mut Connection, output: &mut Vec<u8>) -> Result<(), String> {
    connection.0.write_all(output).await.map_err(|error| error.to_string())?;
    output.clear();
    Ok(())
}

/// Reads the next reply. The text of an error reply becomes the error.
async fn reply(connection: &mut Connection) -> Result<Reply, String> {
    match connection.reply().await.map_err(|error| error.to_string())? {
        Reply::Error(error) => Err(error),
        reply => Ok(reply),
    }
}
