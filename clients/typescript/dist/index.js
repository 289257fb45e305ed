export { Application, Client } from "./client.js";
export { Collection, } from "./documents.js";
export { Failed, OutcomeUnknown, Refused, SeachangeError, Unavailable } from "./errors.js";
export { parseJson, stringifyJson } from "./json.js";
export { Consumer, Stream } from "./streams.js";
export { Table } from "./tables.js";
