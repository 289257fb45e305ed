//! Prevents a later run from sending unchanged rows to a command again.
//!
//! A row's record has only a hash of the documents that were sent. After a shape conversion at the source, that hash
//! cannot distinguish a converted row from a changed one. Comparing the row in its earlier shape would miss changes to
//! fields that only the later shape has.

use super::request::Running;
use crate::migration::model::journal::SourcePage;
use crate::migration::model::replication::SentShapes;

impl Running<'_> {
    /// Returns the shapes in which a table's command receives the documents of a page. A table that the source has
    /// dropped retains its earlier shape.
    pub(super) fn sent_shapes(self, position: usize, page: &SourcePage) -> SentShapes {
        let tables = &self.migration.plan.tables;
        if tables[position].command.is_empty() {
            return Vec::new();
        }
        let earlier = &self.state.sources[position].sent_shapes;
        let with_shape = |name: &String, position: Option<usize>| {
            let current = position.and_then(|position| Some(page.tables.get(position)?.as_ref()?.shape));
            let earlier = earlier
                .iter()
                .find(|(table, _)| table == name)
                .and_then(|(_, shape)| *shape);
            (name.clone(), current.or(earlier))
        };
        let lookups = self.state.mapping.rules(position).lookups.iter();
        let looked_up = lookups.map(|it| with_shape(&it.table, tables.iter().position(|table| table.from == it.table)));
        let own = with_shape(&tables[position].from, Some(position));
        std::iter::once(own).chain(looked_up).collect()
    }

    /// Fails if a table's command has received rows in other shapes or with other lookups, unless the operator has
    /// confirmed that it may receive them again.
    pub(super) fn check_sent_shapes(self, position: usize, page: &SourcePage) -> Result<(), String> {
        let (source, spec) = (&self.state.sources[position], &self.migration.plan.tables[position]);
        if source.sent_shapes.is_empty() || source.consumed.rows == 0 || self.state.options.overwrite {
            return Ok(());
        }
        let (earlier, current) = (&source.sent_shapes, self.sent_shapes(position, page));
        let mut pairs = earlier.iter().zip(&current);
        let cause = if earlier.len() != current.len() || pairs.clone().any(|(old, new)| old.0 != new.0) {
            "it had other lookups".to_owned()
        } else if let Some((table, old, new)) =
            pairs.find_map(|(old, new)| Some((&old.0, old.1?, new.1?)).filter(|(_, old, new)| old != new))
        {
            format!("table {table} has changed from shape {old} to shape {new} since then")
        } else {
            return Ok(());
        };
        Err(format!(
            "command {} would receive unchanged rows of table {} again, because an earlier migration sent them, and \
             {cause}: stop this migration, or run `seachange migrate resume ID --overwrite` to send them again, \
             which also lets the migration's other tables replace rows that this cluster wrote",
            spec.command, spec.from
        ))
    }
}
