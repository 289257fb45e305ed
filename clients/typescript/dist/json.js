// JSON that never rounds an integer.
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
/** Like `JSON.parse`, but returns an integer beyond `Number.MAX_SAFE_INTEGER` as a `bigint`. */
export function parseJson(text) {
    const rounded = JSON.parse(text);
    if (!/\d{16}/.test(text))
        return rounded;
    const isLarge = (token) => /^-?\d{16,}$/.test(token) && !Number.isSafeInteger(Number(token));
    const quoted = text.replace(STRING_OR_NUMBER, (token) => (isLarge(token) ? `"${token}"` : token));
    return restore(rounded, JSON.parse(quoted));
}
/** Replaces each number in `rounded` that is a string in `quoted`. The two have the same structure. */
function restore(rounded, quoted) {
    if (typeof rounded === "number" && typeof quoted === "string")
        return BigInt(quoted);
    if (typeof rounded === "object" && rounded !== null) {
        const [target, source] = [rounded, quoted];
        for (const key of Object.keys(target))
            target[key] = restore(target[key], source[key]);
    }
    return rounded;
}
/** Like `JSON.stringify`, but writes a `bigint` as a number, and throws instead of writing NaN or Infinity as null. */
export function stringifyJson(value) {
    let hasBigint = false;
    const write = (marker) => JSON.stringify(value, (_, item) => {
        if (typeof item === "number" && !Number.isFinite(item))
            throw new TypeError(`JSON cannot represent ${item}`);
        if (typeof item !== "bigint")
            return item;
        hasBigint = true;
        return `${marker}${item}`;
    });
    const plain = write("");
    if (plain === undefined)
        throw new TypeError(`JSON cannot represent a value of type ${typeof value}`);
    if (!hasBigint)
        return plain;
    let marker = "bigint";
    while (plain.includes(marker))
        marker += Math.floor(Math.random() * 10) + "_";
    return (write(marker) ?? "").replace(new RegExp(`"${marker}(-?\\d+)"`, "g"), "$1");
}
