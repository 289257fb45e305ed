//! The frozen messages and their current wording.

/// Pairs of a frozen template and its translation. The first match is used. A frozen template has these placeholders:
///
/// | Placeholder | Matches | Result |
/// |---|---|---|
/// | `{name}` | A name or a number | Unchanged |
/// | `{name:text}` | Any text, such as user input | Unchanged |
/// | `{name:message}` | Any text | Translated if it matches a template |
/// | `{name:known}` | Only text that matches a template; at most one per template | Translated |
///
/// A frozen message that is already clear has no entry.
pub(super) const TEMPLATES: &[(&str, &str)] = &[
    // Command failures (`outcome/failure/words.rs`)
    (
        "{application} version {version} takes no command {command:text}: it takes {accepted:text}",
        "{application} version {version} has no command {command}: its commands are {accepted}",
    ),
    (
        "{application} version {version} does not take version {requested} of command {command}: it takes \
         {accepted:text}",
        "{application} version {version} does not accept version {requested} of command {command}: it accepts \
         {accepted}",
    ),
    (
        "session {session} has used sequence {sequence} for another command: this one was not applied; count on, or \
         open a session of its own after a restart",
        "session {session} has already used sequence number {sequence} for a different command, so this command was \
         not applied: use the next sequence number, or open a new session after a restart",
    ),
    (
        "the application used up its fuel; nothing was changed",
        "the application ran out of fuel; nothing was changed",
    ),
    (
        "the application's calls went too deep; nothing was changed",
        "the application exceeded the call depth limit; nothing was changed",
    ),
    (
        "entry {index} was skipped by the decision in entry {by}, because this program failed at it: nothing of it \
         was done{reason:text}",
        "entry {index} had no effect: the server failed to apply it, and an operator skipped it in entry {by}{reason}",
    ),
    (
        "the application asked for table {name:text}, which its manifest does not name",
        "the application accessed table {name}, which its manifest does not declare",
    ),
    (
        "the application emitted to stream {name:text}, which its manifest does not name",
        "the application emitted to stream {name}, which its manifest does not declare",
    ),
    (
        "a query may not write or emit",
        "a query cannot write rows or emit events",
    ),
    (
        "migrate and transform are pure: they may ask the host for nothing",
        "`migrate` and `transform` must be pure, and cannot make host calls",
    ),
    (
        "the application gave a timer that cannot be understood: it is a JSON object with `at_ms`, `command` and \
         `payload`",
        "the application set an invalid timer: expected a JSON object with `at_ms`, `command` and `payload`",
    ),
    (
        "the application asked the host for what it may not: {call:message}",
        "the application made an invalid host call: {call}",
    ),
    (
        "it cannot be understood what is wanted of index {index:text}: give a JSON object with some of `equals` (a \
         value, or an array of those of the first fields), `prefix` (a text), `start` and `end` (values of the field \
         behind those)",
        "invalid bounds for index {index}: expected a JSON object with any of `equals` (a value, or an array of \
         values for the leading fields), `prefix` (a string), and `start` and `end` (values of the next field)",
    ),
    (
        "{application} takes no commands here yet: change {change} brings it from another cluster, which serves it. \
         Send there; or take over from there (seachange migrate switch), or stop the change",
        "{application} does not accept commands on this cluster yet: change {change} is migrating it from another \
         cluster, which still serves it. Send commands to that cluster, cut over (seachange migrate switch), or stop \
         the migration",
    ),
    (
        "application \"{name:text}\" was removed by entry {entry:text}: install it again, with the data that it had",
        "application \"{name}\" was removed by entry {entry}: reinstall it to serve its retained data again",
    ),
    (
        "there is no application {name:text}: install it, or check the name",
        "application {name} does not exist: install it, or check the name",
    ),
    (
        "the upcast of command {command} from version {from} to {to} gave nothing for the payload {payload:text}: \
         {why:message}; its program: {program:text}",
        "the upcast of command {command} from version {from} to {to} failed for the payload {payload}: {why}; its \
         program: {program}",
    ),
    (
        "row \"{key:text}\" of table {table} could not be brought from shape {from} to shape {to}: {why:message}",
        "row \"{key}\" of table {table} could not be converted from shape {from} to shape {to}: {why}",
    ),
    (
        "row \"{key:text}\" of table {from} could not be carried to table {to}: {why:message}",
        "row \"{key}\" of table {from} could not be moved to table {to}: {why}",
    ),
    (
        "a key has {bytes} bytes: 1 to {max} are allowed",
        "a key is {bytes} bytes, but must be between 1 and {max} bytes",
    ),
    (
        "a document has {bytes} bytes: {max} are the most",
        "a document is {bytes} bytes, which exceeds the limit of {max} bytes",
    ),
    (
        "an event has {bytes} bytes: {max} are the most",
        "an event is {bytes} bytes, which exceeds the limit of {max} bytes",
    ),
    (
        "one command may write and emit {max} bytes",
        "the command's writes and events exceed the limit of {max} bytes",
    ),
    (
        "the application's answer has {bytes} bytes and the limit is {max}: answer with less, or in parts",
        "the application's reply is {bytes} bytes, which exceeds the limit of {max} bytes: return less data, or \
         paginate",
    ),
    (
        "there is no application {application} to run it",
        "application {application}, which runs the program, is not installed",
    ),
    (
        "it makes {bytes} bytes: {max} are the most",
        "the output is {bytes} bytes, which exceeds the limit of {max} bytes",
    ),
    (
        "it used up its fuel: it loops, or the document is too large for it",
        "the program ran out of fuel: it loops, or the document is too large",
    ),
    ("its calls went too deep", "the program exceeded the call depth limit"),
    (
        "it trapped: it used up its memory, most likely",
        "the program trapped, probably because it ran out of memory",
    ),
    (
        "no version at hand converts between the two",
        "no available version converts between those shapes",
    ),
    (
        "version {version} trapped on it",
        "version {version} trapped on the row",
    ),
    (
        "it called the host in its start function, abi_version or buffer: do so in apply, query or migrate",
        "the start function, `abi_version` and `buffer` cannot call the host",
    ),
    ("the place for the document", "the document buffer"),
    ("the place for the rows", "the row buffer"),
    (
        "`{action:text}` takes credentials, and none were shown: sign in with a token or a certificate",
        "`{action}` requires authentication: provide a token or a client certificate",
    ),
    // Rows that cannot be moved, imported or verified
    (
        "another one would have its place there: \"{key:text}\", like \"{other:text}\"",
        "rows \"{key}\" and \"{other}\" would have the same target key",
    ),
    (
        "too much was written at once: write the row again, by itself",
        "too much data was written at once: write the row again in a separate command",
    ),
    (
        "its key there would have {bytes} bytes: 1 to {max} are allowed",
        "its target key would be {bytes} bytes, but must be between 1 and {max} bytes",
    ),
    (
        "its key there is to be a text or null, and is {value:text}",
        "its target key must be a string or null, but is {value}",
    ),
    (
        "no move takes along its field {field:text}: name it under `fields`, or make the document by a program",
        "no move includes its field {field}: list it under `fields`, or build the document with a program",
    ),
    (
        "it is no JSON, or its key no text: no program can read it",
        "a program cannot read it, because its document is not JSON or its key is not UTF-8",
    ),
    (
        "the program gives back all that went in: the row is `.document` of that",
        "the program returned its whole input: select the row with `.document`",
    ),
    (
        "it is no JSON object, and fields of one move",
        "it is not a JSON object, so its fields cannot be moved",
    ),
    (
        "it would be another one in shape {shape}: {before:text} and then {after:text}",
        "the new version reads it differently in shape {shape}: {before} becomes {after}",
    ),
    (
        "it is another one after the way to shape {shape} and back: {before:text} and then {after:text}",
        "it changes when it is converted to shape {shape} and back: {before} becomes {after}",
    ),
    // Change history (`change/model/history.rs`)
    (
        "planned: {application} from version {from} to version {to}, {breaks:message}",
        "planned: {application} from version {from} to version {to}, {breaks}",
    ),
    (
        "which drops {commands:text}; {rest:known}",
        "which drops {commands}; {rest}",
    ),
    (
        "consumer {consumer} of {stream} is pinned to version {pin}, and nothing brings version {version} down to it",
        "consumer {consumer} of {stream} is pinned to version {pin}, and version {version} has no downcast to it",
    ),
    (
        "events of {stream} are emitted in version {before} now, and would be in {after}",
        "the event version of {stream} would change from {before} to {after}",
    ),
    (
        "goes on without {nodes:text}, which cannot be reached: it makes itself ready before it applies on",
        "proceeding without {nodes} (unreachable); an excluded node prepares the version before it applies further \
         entries",
    ),
    (
        "two nodes came to different ends on the same commands, from entry {index} on: the version is not \
         deterministic",
        "the version is not deterministic: two nodes produced different results for the same commands, starting at \
         entry {index}",
    ),
    (
        "of {commands} commands {differed} came out otherwise than in the version in force",
        "{differed} of {commands} commands had a different result than in the active version",
    ),
    (
        "on {failed} of them only the new version failed",
        "{failed} of those failed only in the new version",
    ),
    (
        "rehearsal: command {command} of entry {index} comes out otherwise: {difference:message}",
        "rehearsal: command {command} in entry {index} had a different result: {difference}",
    ),
    (
        "rehearsal: a command comes out otherwise",
        "rehearsal: a command had a different result",
    ),
    (
        "what comes out otherwise in its rehearsal",
        "the rehearsal's differences",
    ),
    ("rows that do not come through", "the reported rows"),
    (
        "switched: version {version} answers from entry {index} on",
        "switched: version {version} is active from entry {index}",
    ),
    (
        "switched: level {level} counts from entry {index} on",
        "switched: level {level} is active from entry {index}",
    ),
    (
        "confirmed: it stays switched; the way back stays open",
        "confirmed: the deadline is cancelled, and the change can still be reverted",
    ),
    (
        "finalized: version {version} is here to stay",
        "finalized: version {version} is permanent",
    ),
    (
        "reverted: version {version} answers from entry {index} on{position:message}",
        "reverted: version {version} is active from entry {index}{position}",
    ),
    (
        ", and for what is left of this entry from command {position} on",
        ", and for the rest of this entry, starting at command {position}",
    ),
    (
        "nobody has confirmed it in time",
        "the change was not confirmed in time",
    ),
    (
        "taken back by itself: version {new} trapped on command {command} of entry {index}, and version {old} did not",
        "automatic revert: version {new} trapped on command {command} in entry {index}, and version {old} did not",
    ),
    (
        "taken back by itself: version {new} has refused {refusals} commands that version {old} would have applied, \
         the last one command {command} of entry {index}",
        "automatic revert: version {new} refused {refusals} commands that version {old} would have applied, most \
         recently command {command} in entry {index}",
    ),
    ("aborted: nothing has changed", "aborted: nothing was changed"),
    ("planned: without {nodes:text}", "planned: remove {nodes}"),
    ("planned: with {nodes:text}", "planned: add {nodes}"),
    (
        "planned: {added:text} in the place of {removed:text}",
        "planned: add {added}, and remove {removed}",
    ),
    (
        "whoever is to vote has caught up: the voters change",
        "the new voters have caught up, and the Raft configuration is changing",
    ),
    (
        "done: whoever was taken out is no member any more",
        "done: the membership change is complete",
    ),
    (
        "planned: rows of {application} come from cluster {cluster}",
        "planned: migrate {application} from cluster {cluster}",
    ),
    ("stopped: what has come stays", "stopped: the copied rows are retained"),
    (
        "planned: the clients of cluster {cluster} come here{excluded:text}",
        "planned: take over from cluster {cluster}{excluded}",
    ),
    (
        "the other cluster has stopped at its entry {index}",
        "the source cluster is fenced at its entry {index}",
    ),
    (
        "switched: this cluster serves from entry {index} on{forced:text}",
        "switched: this cluster serves clients from entry {index}{forced}",
    ),
    (
        "given up, unless the other cluster has handed over already",
        "abort requested, which has no effect if the source cluster has already handed over",
    ),
    (
        "the other cluster serves on: {reason:message}",
        "the takeover failed, and the source cluster continues to serve: {reason}",
    ),
    ("somebody has given it up", "an operator aborted it"),
    ("planned: nodes take {settings:message}", "planned: {settings}"),
    ("TLS alone", "require TLS"),
    ("connections without TLS too", "accept plaintext connections"),
    ("the authority {id} too", "trust CA {id}"),
    ("no longer the authority {id}", "stop trusting CA {id}"),
    (
        "somebody has come again who could not do with it",
        "a client or peer has connected that the new settings would reject",
    ),
    (
        "switched: nothing but TLS is taken",
        "switched: only TLS connections are accepted",
    ),
    ("there is a way back", "the change can still be reverted"),
    (
        "reverted: connections are secured as before",
        "reverted: the previous security settings are restored",
    ),
    ("finalized: it is here to stay", "finalized: the change is permanent"),
    // Templates that start with a placeholder. They are less specific, so they follow the others.
    (
        "{node} cannot run it: {reason:text}",
        "{node} cannot run the version: {reason}",
    ),
    ("{node} has brought {tally:known}", "{node} {tally}"),
    (
        "{rows} rows into the new shape and back, and {failed} of them did not come through",
        "verified {rows} rows by converting them to the new shape and back, and {failed} failed",
    ),
    (
        "{tally:known}, the first \"{key:text}\": {why:message}",
        "{tally}; the first is \"{key}\": {why}",
    ),
    ("{trapped} of them in a trap", "{trapped} of those trapped"),
    (
        "{expected} only as was expected",
        "{expected} had only expected differences",
    ),
    (
        "{rows} rows were written; what changes there comes from now on",
        "{rows} rows were copied; new writes at the source are now replicated",
    ),
    (
        "{trigger:known} ({cause:message}); reverted: version {version} answers from entry {index} \
         on{position:message}",
        "{trigger} ({cause}); reverted: version {version} is active from entry {index}{position}",
    ),
    (
        "{argument:message} that it gave is not UTF-8: give a name of the manifest",
        "{argument} is not valid UTF-8: pass a name from the manifest",
    ),
    (
        "{argument:message} that it gave lies at {address} with {length} bytes, outside its memory of {memory} bytes",
        "{argument} ({length} bytes at address {address}) is outside the module's memory of {memory} bytes",
    ),
    (
        "{principal:text} has no right to `{action:text}`: ask an administrator of the cluster for it",
        "{principal} lacks the permission `{action}`: ask a cluster administrator to grant it",
    ),
    // Messages that are composed of other messages
    (
        "failure:{code}: {old:text} → {failure:known}",
        "failure:{code}: {old} → {failure}",
    ),
    ("switched; {rest:known}", "switched; {rest}"),
    ("{label}: {rest:known}", "{label}: {rest}"),
    ("{first:known}; {rest:message}", "{first}; {rest}"),
    ("{first:known}, and {rest:message}", "{first}, and {rest}"),
    ("{first:known}, {rest:message}", "{first}, {rest}"),
    ("{event:known} ({reason:text})", "{event} ({reason})"),
];
