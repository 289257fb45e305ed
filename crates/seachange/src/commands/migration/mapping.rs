//! The flags of `migrate start` that filter and map rows.

use client::wire::{LookupSpec, MappingSpec, TableRules};

/// Flags that filter and map the rows of another cluster.
#[derive(Debug, Default, clap::Args)]
pub struct MappingArgs {
    /// Copy only the rows for which this jq program, given {"key", "document"}, outputs a value other than false and
    /// null; can be repeated for different tables [default table: all]
    #[arg(long = "filter", value_name = "[TABLE=]JQ")]
    pub filters: Vec<String>,
    /// jq program that outputs any number of rows, as {"table", "key", "document"}, for each row of a source table; can
    /// be repeated for different tables
    #[arg(long = "map", value_name = "TABLE=JQ")]
    pub maps: Vec<String>,
    /// Other tables to which the --map of a source table writes
    #[arg(long = "map-target", value_name = "TABLE=TARGET[,…]", requires = "maps")]
    pub map_targets: Vec<String>,
    /// jq program that reverses the --map of a source table, for replicating writes back after a switch
    #[arg(long = "reverse-map", value_name = "TABLE=JQ", requires = "maps")]
    pub reverse_maps: Vec<String>,
    /// Pass a row of the source table OTHER to the programs of TABLE as .lookup.NAME; the jq program computes its key
    #[arg(long = "lookup", value_name = "TABLE.NAME=OTHER:JQ")]
    pub lookups: Vec<String>,
    /// Also copy the earlier versions of documents in the collections selected with --table
    #[arg(long)]
    pub history: bool,
}

impl MappingArgs {
    /// Returns the rules that the flags specify.
    ///
    /// # Errors
    /// Returns a human-readable message if a flag is malformed, or repeated for one table.
    pub fn spec(&self) -> Result<MappingSpec, String> {
        let mut spec = MappingSpec::default();
        spec.history = self.history;
        for filter in &self.filters {
            match split_table(filter) {
                Some((table, program)) => set(&mut rules(&mut spec, table).filter, "--filter", table, program)?,
                None => set(&mut spec.filter, "--filter", "all tables", filter)?,
            }
        }
        for map in &self.maps {
            let (table, program) = split_table(map).ok_or("--map must have the form TABLE=JQ")?;
            set(&mut rules(&mut spec, table).map, "--map", table, program)?;
        }
        for map in &self.reverse_maps {
            let (table, program) = split_table(map).ok_or("--reverse-map must have the form TABLE=JQ")?;
            set(
                &mut rules(&mut spec, table).reverse_map,
                "--reverse-map",
                table,
                program,
            )?;
        }
        for targets in &self.map_targets {
            let (table, targets) = split_table(targets).ok_or("--map-target must have the form TABLE=TARGET")?;
            rules(&mut spec, table)
                .targets
                .extend(targets.split(',').map(str::to_owned));
        }
        for lookup in &self.lookups {
            let (table, lookup) = split_lookup(lookup).ok_or("--lookup must have the form TABLE.NAME=OTHER:JQ")?;
            rules(&mut spec, table).lookups.push(lookup);
        }
        Ok(spec)
    }
}

fn is_name(name: &str) -> bool {
    let is_allowed = |character: char| character.is_ascii_alphanumeric() || "_-".contains(character);
    !name.is_empty() && name.chars().all(is_allowed)
}

/// Splits `TABLE=VALUE`. A jq program such as `length==2` or `.a=1` has no table.
fn split_table(flag: &str) -> Option<(&str, &str)> {
    let split = flag.split_once('=');
    split.filter(|(table, value)| is_name(table) && !value.starts_with('='))
}

fn split_lookup(flag: &str) -> Option<(&str, LookupSpec)> {
    let (table, rest) = flag.split_once('.')?;
    let (name, rest) = split_table(rest)?;
    let (other, key) = rest.split_once(':')?;
    (is_name(table) && is_name(other)).then(|| (table, LookupSpec::new(name, other, key)))
}

/// Returns a table's rules, which it adds if necessary.
fn rules<'s>(spec: &'s mut MappingSpec, table: &str) -> &'s mut TableRules {
    let known = spec.tables.iter().position(|rules| rules.table == table);
    let position = known.unwrap_or_else(|| {
        spec.tables.push(TableRules::new(table));
        spec.tables.len() - 1
    });
    &mut spec.tables[position]
}

fn set(field: &mut Option<String>, flag: &str, scope: &str, program: &str) -> Result<(), String> {
    match field.replace(program.to_owned()) {
        Some(_) => Err(format!("{flag} is specified twice for {scope}")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comparison_is_not_a_table_name() {
        assert_eq!(split_table("orders=.a == 1"), Some(("orders", ".a == 1")));
        for program in ["length==2", ".a=1", "select(.a==1)", "length>=2", "=1"] {
            assert_eq!(split_table(program), None, "{program}");
        }
    }

    #[test]
    fn flags_are_grouped_by_table() {
        let mut flags = MappingArgs {
            filters: vec![".document.open".into(), "orders=true".into()],
            lookups: vec!["orders.buyer=customers:.document.ids[0:1][]".into()],
            ..MappingArgs::default()
        };
        let mut expected = TableRules::new("orders");
        expected.filter = Some("true".into());
        expected.lookups = vec![LookupSpec::new("buyer", "customers", ".document.ids[0:1][]")];
        assert_eq!(flags.spec().unwrap().tables, [expected]);
        flags.filters.push("orders=false".into());
        assert!(flags.spec().is_err());
    }
}
