#include "collation.h"

#define WHITE_SPACE "\t\n\v\f\r"
// The characters before the digits and the letters.
#define SYMBOLS WHITE_SPACE " _-,;:!?.'\"()[]{}@*/\\&#%`^+<=>|~$"
// ICU splits a longer sequence of digits into several numbers.
#define NUMBER_DIGITS_MAX 254
#define END (-1)
#define UNSUPPORTED (-2)

static bool is_digit(uint8_t byte) {
    return byte >= '0' && byte <= '9';
}

static bool is_letter(uint8_t byte) {
    return (byte | 0x20) >= 'a' && (byte | 0x20) <= 'z';
}

// Returns the weight of the first character, regardless of its case.
static int weight_of(Slice text, unsigned flags) {
    if (text.length == 0)
        return END;
    uint8_t byte = text.bytes[0];
    if ((byte < ' ' && (byte < '\t' || byte > '\r')) || byte > '~')
        return UNSUPPORTED;
    // POSIX moves single digits among the other characters, but not numbers.
    if (flags & COLLATION_POSIX)
        return flags & COLLATION_NUMERIC && is_digit(byte) ? ' ' - 1 : byte;
    // The digits and the letters have higher codes than the number of symbols.
    if (is_digit(byte) || is_letter(byte))
        return byte | 0x20;
    static const char symbols[] = SYMBOLS;
    return (int)(strchr(symbols, byte) - symbols);
}

static Slice take(Slice *text, size_t length) {
    Slice taken = {text->bytes, length};
    *text = (Slice){text->bytes + length, text->length - length};
    return taken;
}

// Removes a number from the start of the text, and returns its digits without leading zeros.
static Slice take_number(Slice *text) {
    while (text->length > 1 && text->bytes[0] == '0' && is_digit(text->bytes[1]))
        take(text, 1);
    size_t length = 1;
    while (length < text->length && length < NUMBER_DIGITS_MAX && is_digit(text->bytes[length]))
        length++;
    return take(text, length);
}

static int compare_numbers(Slice one, Slice other) {
    return one.length == other.length ? memcmp(one.bytes, other.bytes, one.length) : one.length < other.length ? -1 : 1;
}

bool collate(Slice one, Slice other, unsigned flags, int *order) {
    // A digit of another script would continue a number.
    if (flags & COLLATION_NUMERIC && !(is_ascii(one) && is_ascii(other)))
        return false;
    int difference = 0, case_difference = 0;
    while (difference == 0 && (one.length > 0 || other.length > 0)) {
        bool has_both = one.length > 0 && other.length > 0;
        if (flags & COLLATION_NUMERIC && has_both && is_digit(one.bytes[0]) && is_digit(other.bytes[0])) {
            difference = compare_numbers(take_number(&one), take_number(&other));
            continue;
        }
        if (!has_both || one.bytes[0] != other.bytes[0]) {
            int weight = weight_of(one, flags), other_weight = weight_of(other, flags);
            if (weight == UNSUPPORTED || other_weight == UNSUPPORTED)
                return false;
            difference = weight - other_weight;
            if (difference != 0)
                break;
            // The first difference in case decides, but only if nothing else differs.
            if (case_difference == 0)
                case_difference = other.bytes[0] - one.bytes[0];
        }
        take(&one, 1);
        take(&other, 1);
    }
    if (difference == 0)
        difference = flags & COLLATION_UPPER_FIRST ? -case_difference : case_difference;
    *order = (difference > 0) - (difference < 0);
    return true;
}
