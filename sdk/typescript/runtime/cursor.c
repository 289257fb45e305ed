#include "cursor.h"

#include "abi.h"
#include "heap.h"
#include "key_map.h"
#include "prefetched.h"

// The size of the buffer for a page. A larger row is read again, into a buffer of its own size.
#define PAGE_BYTES ((size_t)32 << 10)
// The host charges for rows that do not fit in a page, so later pages are sized by the preceding page's rows.
#define FIRST_PAGE_ROWS 32
#define PAGE_ROWS_MAX 1024
// The prefix of the virtual table with a table's expiry times.
#define UNTIL "/until/"

// The writes to a table that has open cursors. A version is a number that each write increments. It is never 0.
typedef struct Writes {
    struct Writes *next;
    Buffer table;
    size_t cursors, index_cursors;
    // The list of a command's cursors whose pages may have rows that have not been taken.
    Cursor *prefetching;
    uint32_t version;
    // A header and the key for each write. While `index_cursors` is 0, only the last write is retained.
    Buffer log;
    // Invariant: every write after the version `last_key_since` was to `last_key`, which points into the log.
    Slice last_key;
    uint32_t last_key_since;
    // The version after the last write to each row, for the first `mapped_bytes` of the log. Most loops never meet a row
    // twice, and do not need it.
    KeyMap written;
    size_t mapped_bytes;
} Writes;

typedef struct {
    size_t key_length;
    uint32_t version;
} LogHeader;

struct Cursor {
    Buffer source, start, end;
    const Schema *schema;
    bool has_end, reverse, is_index, can_write;
    // Only in an index can a write move a row that has been returned ahead of the cursor.
    bool skips_rewritten;
    uint32_t rows_left;
    Writes *writes;
    // The cursor's neighbours in `writes->prefetching`. The link points to this cursor, and is null outside the list.
    Cursor *next, **link;
    // The version at which the rest of the page was last known to be current.
    uint32_t version;
    // The version at which each row was returned, if `skips_rewritten` is set.
    KeyMap returned;
    // The current page, of which the rows before `offset` have been taken. It is null before the first one.
    uint8_t *page;
    size_t page_bytes, offset;
    uint32_t page_read;
    // The number of rows that were requested for the page, and the number that have been taken from it.
    uint32_t page_rows, taken_rows;
    // The position and the key of the last row that was taken. Both point into the page.
    Slice position, key;
};

static Writes *tracked_tables;
// The total length of the `prefetching` lists.
static size_t prefetching_cursors;

// Returns the link that points to a table's writes, or the null link at the end of the list.
static Writes **find_writes(Slice table) {
    Writes **link = &tracked_tables;
    while (*link && !slices_equal(slice_of(&(*link)->table), table))
        link = &(*link)->next;
    return link;
}

void cursor_record_write(Slice table, Slice key) {
    if (!tracked_tables)
        return;
    size_t prefix = sizeof UNTIL - 1;
    if (table.length > prefix && slices_equal((Slice){table.bytes, prefix}, slice_of_text(UNTIL)))
        table = (Slice){table.bytes + prefix, table.length - prefix};
    Writes *writes = *find_writes(table);
    if (!writes)
        return;
    if (!slices_equal(writes->last_key, key))
        writes->last_key_since = writes->version;
    if (writes->index_cursors == 0)
        writes->log.length = writes->mapped_bytes = 0;
    LogHeader header = {key.length, ++writes->version};
    uint8_t *entry = buffer_reserve(&writes->log, sizeof header + key.length);
    memcpy(entry, &header, sizeof header);
    writes->last_key = (Slice){memcpy(entry + sizeof header, key.bytes, key.length), key.length};
    writes->log.length += sizeof header + key.length;
}

// Returns the version after the last write to a row, or 0. Writes while no index cursor was open may be ignored.
static uint32_t version_of(Writes *writes, Slice key) {
    for (LogHeader header; writes->mapped_bytes < writes->log.length;) {
        const uint8_t *entry = writes->log.bytes + writes->mapped_bytes;
        memcpy(&header, entry, sizeof header);
        *key_map_insert(&writes->written, (Slice){entry + sizeof header, header.key_length}) = header.version;
        writes->mapped_bytes += sizeof header + header.key_length;
    }
    return key_map_get(&writes->written, key);
}

// Takes a byte string that is preceded by its length from the page.
static Slice take_slice(Cursor *cursor) {
    Slice slice = {cursor->page + cursor->offset + 4, 0};
    memcpy(&slice.length, cursor->page + cursor->offset, 4);
    cursor->offset += 4 + slice.length;
    return slice;
}

// Takes the next row from the page, and returns its position.
static inline Slice take_row(Cursor *cursor, StoredRow *row) {
    Slice position = take_slice(cursor);
    size_t skipped = cursor->is_index ? 2 + (size_t)(position.bytes[0] << 8 | position.bytes[1]) : 0;
    Slice key = {position.bytes + skipped, position.length - skipped};
    *row = (StoredRow){slice_of(&cursor->writes->table), key, take_slice(cursor), cursor->schema, cursor->page_read};
    return position;
}

static void start_prefetching(Cursor *cursor) {
    cursor->link = &cursor->writes->prefetching;
    cursor->next = *cursor->link;
    if (cursor->next)
        cursor->next->link = &cursor->next;
    *cursor->link = cursor;
    prefetching_cursors++;
}

// Moves the rest of the page to the prefetched rows. The cursor's position does not change.
static void stop_prefetching(Cursor *cursor) {
    for (StoredRow row; cursor->offset < cursor->page_bytes;) {
        take_row(cursor, &row);
        prefetched_retain(&row);
    }
    *cursor->link = cursor->next;
    if (cursor->next)
        cursor->next->link = cursor->link;
    cursor->link = NULL;
    prefetching_cursors--;
}

void cursor_prepare_write(Slice table, Slice key) {
    Writes *writes = prefetching_cursors > 0 ? *find_writes(table) : NULL;
    for (Cursor *cursor = writes ? writes->prefetching : NULL; cursor; cursor = cursor->next)
        // The current row has been decoded. A write to any other row makes the page stale, so the rest is not needed.
        if (!slices_equal(cursor->key, key))
            stop_prefetching(cursor);
}

Cursor *cursor_open(Range range, const Schema *schema, bool can_write) {
    // Only the name of a virtual table starts with a slash.
    const uint8_t *slash = memchr(range.source.bytes, '/', range.source.length);
    bool is_index = slash && slash != range.source.bytes;
    Slice table = {range.source.bytes, is_index ? (size_t)(slash - range.source.bytes) : range.source.length};
    Writes **link = find_writes(table);
    if (!*link) {
        *link = heap_allocate(sizeof(Writes));
        **link = (Writes){.version = 1};
        buffer_append(&(*link)->table, table);
    }
    Cursor *cursor = heap_allocate(sizeof(Cursor));
    *cursor = (Cursor){
        .schema = schema,
        .has_end = range.end.length != ABSENT,
        .reverse = range.reverse,
        .is_index = is_index,
        .can_write = can_write,
        .skips_rewritten = is_index && can_write,
        .rows_left = range.limit,
        .writes = *link,
    };
    buffer_append(&cursor->source, range.source);
    buffer_append(&cursor->start, range.start);
    if (cursor->has_end)
        buffer_append(&cursor->end, range.end);
    cursor->writes->cursors++;
    cursor->writes->index_cursors += cursor->skips_rewritten;
    return cursor;
}

void cursor_close(Cursor *cursor) {
    if (cursor->link)
        stop_prefetching(cursor);
    Writes *writes = cursor->writes;
    if (cursor->skips_rewritten && --writes->index_cursors == 0)
        key_map_free(&writes->written);
    if (--writes->cursors == 0) {
        *find_writes(slice_of(&writes->table)) = writes->next;
        buffer_free(&writes->table);
        buffer_free(&writes->log);
        heap_free(writes);
    }
    key_map_free(&cursor->returned);
    heap_free(cursor->page);
    buffer_free(&cursor->source);
    buffer_free(&cursor->start);
    buffer_free(&cursor->end);
    heap_free(cursor);
}

// Returns whether a row other than the current one has been written. A write to the current row leaves the rest of the
// page valid, because the cursor skips that row's other entries in an index.
static bool is_page_stale(const Cursor *cursor) {
    const Writes *writes = cursor->writes;
    return cursor->version != writes->version &&
           (cursor->version < writes->last_key_since || !slices_equal(writes->last_key, cursor->key));
}

// Returns the size of the next page, if the current one has been used up.
static uint32_t next_page_rows(const Cursor *cursor) {
    uint32_t fitting = (uint32_t)(PAGE_BYTES * cursor->taken_rows / cursor->page_bytes);
    uint32_t rows = 2 * cursor->page_rows < PAGE_ROWS_MAX ? 2 * cursor->page_rows : PAGE_ROWS_MAX;
    return fitting == 0 ? 1 : fitting < rows ? fitting : rows;
}

// Removes everything up to the current position from the range.
static void narrow_range(Cursor *cursor) {
    Buffer *bound = cursor->reverse ? &cursor->end : &cursor->start;
    bound->length = 0;
    buffer_append(bound, cursor->position);
    // The smallest position after the current one has an additional zero byte.
    if (cursor->reverse)
        cursor->has_end = true;
    else
        buffer_push(bound, 0);
}

// Replaces the page with up to `rows` rows after the current position. Returns false if there are none.
static bool read_page(Cursor *cursor, uint32_t rows) {
    static uint8_t *scratch;
    if (cursor->link)
        stop_prefetching(cursor);
    prefetched_limit_memory();
    if (cursor->page)
        narrow_range(cursor);
    int64_t length = -(int64_t)PAGE_BYTES;
    while (length < 0) {
        size_t capacity = (size_t)-length;
        if (!scratch || capacity > PAGE_BYTES)
            scratch = heap_resize(scratch, capacity);
        length = host_scan(cursor->source.bytes, cursor->source.length, cursor->start.bytes, cursor->start.length,
                           cursor->end.bytes, cursor->has_end ? cursor->end.length : ABSENT,
                           rows < cursor->rows_left ? rows : cursor->rows_left, cursor->reverse, scratch, capacity);
    }
    if (length == 0)
        return false;
    // The copy is only as large as the cursor's largest page, so that thousands of cursors can be open at once.
    cursor->page_bytes = (size_t)length;
    cursor->page = memcpy(heap_resize(cursor->page, cursor->page_bytes), scratch, cursor->page_bytes);
    cursor->page_rows = rows;
    cursor->page_read = ++last_read;
    cursor->offset = cursor->taken_rows = 0;
    if (rows > 1 && cursor->can_write)
        start_prefetching(cursor);
    return true;
}

// Records that the current row is returned, unless it was returned before and has been written since.
static bool mark_returned(Cursor *cursor) {
    uint32_t *returned_at = key_map_insert(&cursor->returned, cursor->key);
    if (*returned_at != 0 && version_of(cursor->writes, cursor->key) > *returned_at)
        return false;
    *returned_at = cursor->version;
    return true;
}

// Ensures that the page has a next row that is current. Returns false at the end of the range.
static bool refresh_page(Cursor *cursor) {
    if (!cursor->page)
        return read_page(cursor, FIRST_PAGE_ROWS);
    // A loop that has written another row is likely to do so again, and would discard most of a large page.
    if (is_page_stale(cursor))
        return read_page(cursor, 1);
    return cursor->offset < cursor->page_bytes || read_page(cursor, next_page_rows(cursor));
}

bool cursor_advance(Cursor *cursor, StoredRow *row) {
    for (;;) {
        if (cursor->rows_left == 0 || !refresh_page(cursor)) {
            cursor->rows_left = 0;
            return false;
        }
        cursor->version = cursor->writes->version;
        cursor->taken_rows++;
        cursor->position = take_row(cursor, row);
        cursor->key = row->key;
        if (!cursor->skips_rewritten || mark_returned(cursor))
            break;
        prefetched_retain(row);
    }
    cursor->rows_left--;
    return true;
}
