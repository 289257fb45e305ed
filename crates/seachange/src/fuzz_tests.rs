//! Property tests with malformed input: configuration files, addresses, command lines and payload files.

use std::ffi::OsString;
use std::io::{Cursor, Write};
use std::os::unix::ffi::OsStringExt;

use clap::CommandFactory;
use proptest::prelude::*;

use crate::allocations::peak_bytes;
use crate::commands::data::payloads::{Payloads, ReadOptions};
use crate::commands::{Arguments, OutputOptions};
use crate::mutations::{cases, hostile};
use crate::server::config::{Address, Config};

const CONFIG: &str = "name = \"a\"\ndata = \"./data\"\nhttp = \"127.0.0.1:7070\"\npeer = \"127.0.0.1:7071\"\n\
    join = \"node-1.example:7071\"\nlog = \"info,node=debug\"\nlog_json = true\n[limits]\nlog_segment_bytes = 67108864\n\
    cache_bytes = 16777216\n";

/// Returns one sample file for each format and compression.
fn files() -> Vec<Vec<u8>> {
    let table = "\u{feff}date,delay,\"in, out\"\n2001,66.0,a\n\"two\nlines\",,\"\"\"b\"\"\"\n".as_bytes();
    let mut gzipped = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzipped.write_all(table).unwrap();
    vec![
        table.to_vec(),
        b"{\"a\":1.0}\r\n\n[1,2]\n\"x\"\n".to_vec(),
        b"[\n {\"a\": \"x\\\" ]\", \"c\": -0.0},\n [1, {}]\n]\n".to_vec(),
        b"a\tb\n1\t2\n".to_vec(),
        gzipped.finish().unwrap(),
        ruzstd::encoding::compress_to_vec(table, ruzstd::encoding::CompressionLevel::Fastest),
    ]
}

proptest! {
    #![proptest_config(cases(1000))]

    #[test]
    fn malformed_payload_files_do_not_panic(bytes in hostile(files())) {
        let Ok(mut payloads) = Payloads::open(Box::new(Cursor::new(bytes)), &ReadOptions::default()) else {
            return Ok(());
        };
        let mut position = 0;
        while let Ok(Some(payload)) = payloads.next_payload() {
            prop_assert!(payload.position > position, "{} after {position}", payload.position);
            prop_assert!(payload.content.is_err() || payload.content.is_ok_and(|content| !content.is_empty()));
            position = payload.position;
        }
    }

    #[test]
    fn malformed_configurations_do_not_panic(bytes in hostile(vec![CONFIG.as_bytes().to_vec()])) {
        let text = String::from_utf8_lossy(&bytes).into_owned();
        let (config, peak) = peak_bytes(|| Config::of_text(&text));
        prop_assert!(peak <= (64 << 10) + 256 * text.len(), "{peak} for {}", text.len());
        if let Ok(config) = config {
            prop_assert!(machine::manifest::is_name(&config.name));
            prop_assert!(config.insecure_network || config.http.is_loopback() && config.peer.is_loopback());
        }
    }

    #[test]
    fn accepted_addresses_round_trip(bytes in hostile(vec![b"127.0.0.1:7070".to_vec(), b"[::1]:1".to_vec(), b"a-b.example:80".to_vec()])) {
        let text = String::from_utf8_lossy(&bytes).into_owned();
        if let Ok(address) = text.parse::<Address>() {
            prop_assert_eq!(address.to_string().parse::<Address>(), Ok(address));
        }
    }

    #[test]
    fn malformed_command_lines_do_not_panic(bytes in hostile(vec![
        b"seachange\nsend\nledger\nopen\n{}\n--at\n127.0.0.1:1\n--json".to_vec(),
        b"seachange\n--color\nnever\nscan\nledger\naccounts\n--limit\n10\n--prefix\na".to_vec(),
        b"seachange\nserve\n--http\n127.0.0.1:0\n--cache-bytes\n16777216".to_vec(),
    ])) {
        let words: Vec<OsString> = bytes.split(|byte| *byte == b'\n').map(|word| OsString::from_vec(word.to_vec())).collect();
        let _ = OutputOptions::from_args(&words);
        // The arguments are only parsed, never run.
        let _ = Arguments::command().try_get_matches_from(&words);
    }
}
