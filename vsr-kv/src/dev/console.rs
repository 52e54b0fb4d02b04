//! The console of the live page: sends an inline command, and formats the reply as redis-cli does.

use std::{fmt::Write, io, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

/// Longer replies are truncated.
const REPLY_BYTES_MAX: u64 = 256 << 10;
/// How long to wait for a reply.
const PATIENCE: Duration = Duration::from_secs(8);

/// Answers `/ask`. `text` is the index of a Redis port and a command, such as `1 SET key value`.
pub(super) async fn answer(ports: Arc<[SocketAddr]>, text: String) -> Result<String, String> {
    let (port, line) = text.split_once(' ').unwrap_or((&text, ""));
    let port = port.parse().ok().and_then(|port: usize| ports.get(port));
    ask(*port.ok_or_else(|| format!("choose a replica from 0 to {}", ports.len() - 1))?, line).await
}

/// Sends one command, and returns its reply.
///
/// # Errors
/// Returns the server's error reply, or the reason why there was no reply.
async fn ask(address: SocketAddr, line: &str) -> Result<String, String> {
    if line.trim().is_empty() || line.contains(['\r', '\n']) {
        return Err("type one command, such as SET key value".to_owned());
    }
    let first = line.split_whitespace().next().unwrap_or_default().to_ascii_uppercase();
    if ["MULTI", "EXEC", "DISCARD", "WATCH"].contains(&first.as_str()) {
        return Err(
            "each command here uses a new connection: use redis-cli for transactions".to_owned()
        );
    }
    let reply = match timeout(PATIENCE, exchange(address, line)).await {
        Ok(reply) => reply.map_err(|error| error.to_string())?,
        Err(_) => return Err(format!("no answer within {} seconds", PATIENCE.as_secs())),
    };
    let mut text = String::new();
    if read(&reply, 0, &mut text).is_none() {
        text += " (reply truncated)";
    }
    match text.strip_prefix("(error) ") {
        Some(error) => Err(error.to_owned()),
        None => Ok(text),
    }
}

async fn exchange(address: SocketAddr, line: &str) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(address).await?;
    // QUIT makes the server close the connection, which marks the end of the reply.
    stream.write_all(format!("{line}\r\nQUIT\r\n").as_bytes()).await?;
    let mut reply = Vec::new();
    stream.take(REPLY_BYTES_MAX).read_to_end(&mut reply).await?;
    Ok(reply)
}

/// Formats the first reply as redis-cli does, and returns the remaining bytes. Returns `None` if the reply is
/// incomplete.
fn read<'a>(reply: &'a [u8], depth: usize, out: &mut String) -> Option<&'a [u8]> {
    let end = reply.windows(2).position(|two| two == b"\r\n")?;
    let (line, mut rest) = (String::from_utf8_lossy(&reply[..end]), &reply[end + 2..]);
    let (kind, text) = line.split_at_checked(1)?;
    let length = text.parse::<usize>();
    match (kind, length) {
        ("+", _) => *out += text,
        ("-", _) => *out += &format!("(error) {text}"),
        (":", _) => *out += &format!("(integer) {text}"),
        ("$", Ok(length)) => {
            let bytes = rest.get(..length)?;
            let text = String::from_utf8_lossy(bytes);
            // Writing to a String cannot fail.
            let _ = match depth {
                // Multi-line text, such as the reply to INFO.
                0 if text.ends_with("\r\n") => write!(out, "{}", text.replace('\r', "")),
                _ => write!(out, "{text:?}"),
            };
            rest = rest.get(length + 2..)?;
        }
        ("*" | "~" | "%", Ok(0)) => *out += "(empty)",
        ("*" | "~" | "%", Ok(length)) => {
            for place in 1..=if kind == "%" { length * 2 } else { length } {
                if place > 1 {
                    *out += "\n";
                    *out += &"   ".repeat(depth);
                }
                *out += &format!("{place}) ");
                rest = read(rest, depth + 1, out)?;
            }
        }
        ("$" | "*" | "_", _) => *out += "(nil)",
        _ => *out += &line,
    }
    Some(rest)
}

#[cfg(test)]
mod tests {
    use super::read;

    fn shown(reply: &str) -> (String, bool) {
        let mut text = String::new();
        let is_whole = read(reply.as_bytes(), 0, &mut text).is_some();
        (text, is_whole)
    }

    #[test]
    fn replies_look_as_in_redis_cli() {
        for (reply, text) in [
            ("+OK\r\n", "OK"),
            ("-ERR no\r\n", "(error) ERR no"),
            (":7\r\n", "(integer) 7"),
            ("$-1\r\n", "(nil)"),
            ("*0\r\n", "(empty)"),
            ("$8\r\n# a\r\nb\r\n\r\n", "# a\nb\n"),
            ("$10\r\n<b>\"\r\n</b>\r\n", r#""<b>\"\r\n</b>""#),
            (
                "*3\r\n:1\r\n*2\r\n+a\r\n+b\r\n$1\r\nc\r\n",
                "1) (integer) 1\n2) 1) a\n   2) b\n3) \"c\"",
            ),
        ] {
            assert_eq!(shown(reply), (text.to_owned(), true));
        }
        assert_eq!(shown("*2\r\n+a\r\n$9\r\ncut"), ("1) a\n2) ".to_owned(), false));
    }
}
