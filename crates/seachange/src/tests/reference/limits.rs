//! Application limits.

use machine::limits;

use super::{Tables, in_units};

fn size(bytes: usize) -> String {
    in_units(bytes as u64, &[(" MiB", 1 << 20), (" KiB", 1 << 10), (" bytes", 1)])
}

fn call_limits() -> [(&'static str, String); 6] {
    let count = in_units(limits::CALLS_MAX, &[(",000", 1000)]);
    let headers = format!("{}, {}", limits::CALL_HEADERS_MAX, size(limits::CALL_HEADER_BYTES_MAX));
    [
        (
            "pending and failed calls of an application, bytes of all of them",
            format!("{count}, {}", size(limits::CALLS_BYTES_MAX as usize)),
        ),
        ("request, as a JSON document", size(limits::DOCUMENT_BYTES_MAX)),
        ("path and query", size(limits::CALL_PATH_BYTES_MAX)),
        ("headers of a request or a result, bytes of all of them", headers),
        (
            "body of a response, beyond which it is truncated",
            size(limits::CALL_RESPONSE_BYTES_MAX),
        ),
        (
            "time until the deadline",
            in_units(limits::CALL_WITHIN_MS_MAX, &[(" days", 86_400_000)]),
        ),
    ]
}

#[test]
fn limits_page_matches_constants() {
    let data = [
        (
            "payload of a command, a reply",
            format!("{} each", size(limits::COMMAND_BYTES_MAX)),
        ),
        ("key", size(limits::KEY_BYTES_MAX)),
        ("document", size(limits::DOCUMENT_BYTES_MAX)),
        (
            "[blob](../guides/tables.md#blobs)",
            size(client::wire::limits::BLOB_BYTES_MAX),
        ),
        ("event, key and value together", size(limits::EVENT_BYTES_MAX)),
        ("all writes and events of one command", size(limits::EFFECTS_BYTES_MAX)),
        (
            "indexes of a table, fields of an index",
            format!("{}, {}", limits::INDEXES_OF_TABLE_MAX, limits::INDEX_FIELDS_MAX),
        ),
        ("text in an index", size(limits::INDEXED_TEXT_BYTES_MAX)),
        (
            "distinct array elements of a row in an index, size of their entries",
            format!(
                "{}, {}",
                limits::INDEXED_ELEMENTS_MAX,
                size(limits::INDEXED_ELEMENTS_BYTES_MAX)
            ),
        ),
    ];
    let (fuel, depth) = (
        in_units(limits::FUEL_MAX, &[(" million", 1_000_000)]),
        in_units(limits::DEPTH_MAX, &[(" Mi", 1 << 20)]),
    );
    let scan_rows = in_units(limits::SCAN_ROWS_MAX as u64, &[(",000", 1000)]);
    let execution = [
        ("fuel of one call", format!("{fuel} units")),
        (
            "memory of a guest",
            size(limits::MEMORY_PAGES_MAX as usize * (64 << 10)),
        ),
        ("call depth of a guest", format!("{depth} units")),
        (
            "rows, bytes of one `scan` call to the host",
            format!("{scan_rows} rows, {}", size(limits::SCAN_BYTES_MAX)),
        ),
    ];
    let items = format!("{} each", limits::MANIFEST_ITEMS_MAX);
    let modules = [
        ("module", size(limits::MODULE_BYTES_MAX)),
        ("manifest", size(limits::MANIFEST_BYTES_MAX)),
        ("commands, queries, tables, streams of a manifest", items.clone()),
        (
            "upcasts, downcasts, schemas of a manifest, bytes of all of them",
            format!("{items}, {}", size(limits::CONTRACT_BYTES_MAX)),
        ),
        ("row schemas of a manifest", size(limits::ROW_SCHEMAS_BYTES_MAX)),
        ("row schemas of a cluster", size(limits::CATALOG_ROW_SCHEMAS_BYTES_MAX)),
        (
            "upcasts in one chain, downcasts of one stream",
            format!("{} each", limits::UPCASTS_MAX),
        ),
        ("moves of a manifest", limits::MOVES_MAX.to_string()),
        (
            "nesting depth of a new command schema or `[config]` value",
            edge::limits::MANIFEST_DEPTH_MAX.to_string(),
        ),
        ("applications of a cluster", limits::APPLICATIONS_MAX.to_string()),
    ];
    let calls = call_limits();
    let mut tables = Tables::default();
    for (table, rows) in [
        ("data", &data[..]),
        ("execution", &execution),
        ("modules", &modules),
        ("calls", &calls),
    ] {
        for (item, limit) in rows {
            tables.add_row(table, &[("Item", item), ("Limit", limit)]);
        }
    }
    tables.assert_in_page("application-limits.md");
}
