use std::collections::BTreeSet;

use client::wire::AppManifest;
use serde_json::{Value, json};

use super::*;
use crate::commands::apps::clients::schemas::Schemas;

fn manifest() -> AppManifest {
    let names = |names: &[&str]| names.iter().map(|name| json!({"name": name})).collect::<Vec<_>>();
    let manifest = json!({
        "application": "jobs",
        "version": 1,
        "commands": names(&["add-job", "add_job", "tables"]),
        "queries": names(&["add-job", "find"]),
        "tables": names(&["open-jobs", "open_jobs", "class"]),
        "streams": [{"name": "jobs.done", "event_version": 2}],
    });
    serde_json::from_value(manifest).unwrap()
}

fn model(schemas: Value) -> Model {
    Model::for_library(&manifest(), &Schemas::new(schemas, &manifest()).unwrap()).unwrap()
}

fn check(library: &Library, schemas: &Value, expected: &[&str]) {
    let code = (library.generate)(&model(schemas.clone()));
    for text in expected {
        assert!(code.contains(text), "{text}\n is not in\n{code}");
    }
}

#[test]
fn replies_rows_and_events_are_typed() {
    let job = json!({"$ref": "#/$defs/job"});
    let properties = json!({
        "id": {"type": "integer"},
        "tries": {"type": "integer", "minimum": 0, "maximum": 9},
        "owner": {"anyOf": [{"const": "nobody"}, {"type": "boolean"}, {"type": "null"}]},
    });
    let schemas = json!({
        "$defs": {"job": {"type": "object", "required": ["id"], "properties": properties}},
        "commands": {"add-job": {"reply": job}},
        "queries": {"find": {"payload": job, "reply": {"$ref": "#/$defs/job", "$defs": {"job": {"type": "string"}}}}},
        "tables": {"open-jobs": job},
        "streams": {"jobs.done": job},
    });
    let python = [
        "= None) -> Job:",
        "def find(self, payload: Job, *, stale: bool = False) -> str:",
        "self.open_jobs: _seachange.Table[Job]",
        "Stream[Job] = client.stream(\"jobs.done\", event_version=2)",
        "\"owner\": Optional[Union[Literal[\"nobody\"], bool]]",
    ];
    check(&PYTHON, &schemas, &python);
    let typescript = [
        "\"id\": seachange.Integer;",
        "\"tries\"?: number;",
        "\"owner\"?: \"nobody\" | boolean | null;",
        "find(payload: Job, options?: seachange.ReadOptions): Promise<string>",
        "readonly openJobs: seachange.Table<Job>;",
        "readonly done: seachange.Stream<Job>;",
    ];
    check(&TYPESCRIPT, &schemas, &typescript);
}

#[test]
fn similar_names_stay_distinct() {
    let python = [
        "def add_job(",
        "def add_job_(",
        "def add_job_2(",
        "def tables_(",
        "self.open_jobs_:",
        "self.class_:",
    ];
    check(&PYTHON, &json!({}), &python);
    let typescript = [" addJob(", " addJob_(", " addJob_2(", " tables_(", " openJobs_:"];
    check(&TYPESCRIPT, &json!({}), &typescript);
}

#[test]
fn unknown_names_in_schemas_are_rejected() {
    for schemas in [
        json!([]),
        json!({"table": {}}),
        json!({"tables": {"closed-jobs": {}}}),
        json!({"commands": {"add-job": {"response": {}}}}),
    ] {
        assert!(Schemas::new(schemas.clone(), &manifest()).is_err(), "{schemas}");
    }
}

#[test]
fn nested_unions_have_bounded_size() {
    let mut definitions = json!({"d7": {"type": "string"}});
    for level in 0..7 {
        let next = json!({"$ref": format!("#/$defs/d{}", level + 1)});
        definitions[format!("d{level}")] = json!({"anyOf": vec![next; 100]});
    }
    let schemas = json!({"$defs": definitions, "tables": {"class": {"$ref": "#/$defs/d0"}}});
    check(&PYTHON, &schemas, &["self.class_: _seachange.Table[Any]"]);
}

#[test]
fn library_never_overwrites_another_project() {
    let directory = tempfile::tempdir().unwrap();
    let (own, project) = (directory.path().join("library"), directory.path().join("package.json"));
    let text = r#"{"name": "shop", "dependencies": {"seachange-client": "file:library"}}"#;
    std::fs::write(&project, text).unwrap();
    assert!(TYPESCRIPT.write_to(directory.path()).is_err());
    assert_eq!(std::fs::read_to_string(&project).unwrap(), text);
    TYPESCRIPT.write_to(&own).unwrap();
    TYPESCRIPT.write_to(&own).unwrap();
    assert!(PYTHON.write_to(&own).is_err());
}

#[test]
fn all_files_of_this_release_are_bundled() {
    let bundled = Path::new(env!("CARGO_MANIFEST_DIR")).join("bundled/clients");
    for (library, language, package) in [
        (PYTHON, "python", "seachange_client"),
        (TYPESCRIPT, "typescript", "dist"),
    ] {
        let entries = std::fs::read_dir(bundled.join(language).join(package)).unwrap();
        let files = entries.map(Result::unwrap).filter(|entry| entry.path().is_file());
        let files = files.map(|entry| format!("{package}/{}", entry.file_name().display()));
        let expected: BTreeSet<String> = files.chain([library.identity.0.into(), "README.md".into()]).collect();
        assert_eq!(
            expected,
            library.files.iter().map(|(path, _)| (*path).to_owned()).collect()
        );
        assert!(
            library.files[0]
                .1
                .contains(concat!('"', env!("CARGO_PKG_VERSION"), '"'))
        );
    }
}
