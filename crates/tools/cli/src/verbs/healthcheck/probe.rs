//! A blocking HTTP GET request. reqwest needs an async runtime, which health checks avoid so that they start fast.

use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use crate::kafka::{Address, Deadline};

/// Larger than the reply of any probe. A longer reply is cut off.
const REPLY_BYTES_MAX: usize = 64 * 1024;

#[derive(Debug)]
pub(super) struct Reply {
    pub(super) status: u16,
    /// The reason phrase after the status code.
    pub(super) reason: String,
    pub(super) body: String,
}

impl Reply {
    pub(super) fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }
}

/// Connects to the first address of the host that accepts the connection.
pub(super) fn connect(address: &Address, deadline: Deadline) -> io::Result<TcpStream> {
    let mut refused = io::Error::new(io::ErrorKind::NotFound, "the host name has no address");
    for candidate in (address.host.as_str(), address.port).to_socket_addrs()? {
        match TcpStream::connect_timeout(&candidate, deadline.socket_timeout()?) {
            Ok(stream) => return Ok(stream),
            Err(error) => refused = error,
        }
    }
    Err(refused)
}

pub(super) fn get(address: &Address, path: &str, limit: Duration) -> io::Result<Reply> {
    let deadline = Deadline::after(limit);
    let mut stream = connect(address, deadline)?;
    stream.set_write_timeout(Some(deadline.socket_timeout()?))?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes())?;
    parse(&read_all(&mut stream, deadline)?)
}

fn read_all(stream: &mut TcpStream, deadline: Deadline) -> io::Result<Vec<u8>> {
    let mut reply = Vec::new();
    let mut buffer = [0; 4096];
    while reply.len() < REPLY_BYTES_MAX {
        stream.set_read_timeout(Some(deadline.socket_timeout()?))?;
        match stream.read(&mut buffer) {
            Ok(0) => break,
            Ok(count) => reply.extend_from_slice(buffer.get(..count).unwrap_or_default()),
            // Fails if the deadline has passed.
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) => {
                deadline.socket_timeout()?;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(reply)
}

/// Parses the parts of HTTP/1.1 that admin servers use.
fn parse(reply: &[u8]) -> io::Result<Reply> {
    let text = String::from_utf8_lossy(reply);
    let wrong = || io::Error::new(io::ErrorKind::InvalidData, "the reply is not HTTP");
    let mut words = text.lines().next().unwrap_or_default().split(' ');
    if !words.next().is_some_and(|version| version.starts_with("HTTP/1.")) {
        return Err(wrong());
    }
    let status = words
        .next()
        .and_then(|word| word.parse().ok())
        .ok_or_else(wrong)?;
    let (head, body) = text.split_once("\r\n\r\n").unwrap_or((&text, ""));
    let mut headers = head.lines().skip(1).filter_map(|line| line.split_once(':'));
    let chunked = headers.any(|(name, value)| {
        name.eq_ignore_ascii_case("transfer-encoding") && value.trim().eq_ignore_ascii_case("chunked")
    });
    Ok(Reply {
        status,
        reason: words.collect::<Vec<_>>().join(" "),
        body: if chunked { joined(body) } else { body.to_owned() },
    })
}

/// Joins the chunks of a body, up to the end of the data that was received.
fn joined(mut chunks: &str) -> String {
    let mut body = String::new();
    while let Some((size, rest)) = chunks.split_once("\r\n") {
        let size = size.split(';').next().unwrap_or_default();
        let Ok(size @ 1..) = usize::from_str_radix(size.trim(), 16) else {
            break;
        };
        let Some(chunk) = rest.get(..size) else {
            body.push_str(rest);
            break;
        };
        body.push_str(chunk);
        chunks = rest.get(size..).unwrap_or_default().trim_start_matches("\r\n");
    }
    body
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::thread;

    use super::*;

    fn address_of(listener: &TcpListener, host: &str) -> Address {
        Address {
            host: host.to_owned(),
            port: listener.local_addr().unwrap().port(),
        }
    }

    #[test]
    fn replies_are_read() {
        let parsed = |text: &str| {
            let reply = parse(text.as_bytes()).ok()?;
            Some((reply.status, reply.body))
        };
        assert_eq!(
            parsed("HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok"),
            Some((200, "ok".to_owned()))
        );
        assert_eq!(
            parsed(
                "HTTP/1.1 503 x\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nraft?\r\n3;x=y\r\n no\r\n0\r\n\r\n"
            ),
            Some((503, "raft? no".to_owned()))
        );
        assert_eq!(
            parsed("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nff\r\ncut off"),
            Some((200, "cut off".to_owned()))
        );
        for bad in ["", "SSH-2.0-x", "HTTP/1.1", "HTTP/1.1 abc", "\0\0\0\x05"] {
            assert_eq!(parsed(bad), None, "{bad:?}");
        }
        let unavailable = parse(b"HTTP/1.1 503 Service Unavailable\r\n\r\n").unwrap();
        assert_eq!(unavailable.reason, "Service Unavailable");
    }

    #[test]
    fn a_server_that_does_not_reply_times_out() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = address_of(&listener, "127.0.0.1");
        let holder = thread::spawn(move || listener.accept());
        let error = get(&address, "/readyz", Duration::from_millis(100)).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        drop(holder.join());
    }

    #[test]
    fn connect_reports_whether_a_port_accepts_connections() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = address_of(&listener, "localhost");
        let deadline = Deadline::after(Duration::from_secs(5));
        connect(&address, deadline).unwrap();
        drop(listener);
        connect(&address, deadline).unwrap_err();
    }
}
