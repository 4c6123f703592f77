//! `obj_description`, `shobj_description` and `col_description`.

use cairn_sql_types::Datum;

use super::{Answer, Call};
use crate::comment::{Subject, class};
use crate::schema::Oid;

impl Call<'_> {
    pub(super) fn comment(&self, name: &str) -> Answer {
        let object = self.oid(0);
        let text = match (name, self.args.get(1)) {
            ("col_description", Some(Datum::Int4(part))) => {
                self.catalog.comment(Subject { class: class::RELATION, object, part: *part })
            }
            ("obj_description" | "shobj_description", Some(Datum::Text(catalog))) => {
                let class = self.catalog.relation(Oid::PG_CATALOG, catalog).map(|relation| relation.identity().2);
                let subject = class.map(|class| Subject { class, object, part: 0 });
                subject.filter(|own| !own.is_dropped_role(self.facts)).and_then(|own| self.catalog.comment(own))
            }
            ("obj_description", None) => {
                let about = |subject: &Subject| subject.object == object && subject.part == 0;
                self.catalog.comments().find_map(|(subject, text)| about(&subject).then_some(&**text))
            }
            _ => return None,
        };
        Some(Ok(text.map_or(Datum::Null, Datum::text)))
    }
}
