//! Resolution of user-defined type names in messages and plans. Code without catalog access writes such a type as
//! [`cairn_sql_types::user::MARK`] and its OID, and the session substitutes the name.

use std::borrow::Cow;

use cairn_sql_types::SqlError;
use cairn_sql_types::user::MARK;

use crate::session::Session;

impl Session {
    /// Replaces the type markers in a text with names.
    pub(crate) fn with_type_names<'t>(&self, text: &'t str) -> Cow<'t, str> {
        if !text.contains(MARK) {
            return Cow::Borrowed(text);
        }
        let catalog = self.catalog();
        let path = crate::facts::search_path(&self.settings, &self.presence, &catalog);
        Cow::Owned(catalog.with_type_names(text, &path).into_owned())
    }

    /// Replaces the type markers in an error. Call it while the failed transaction still has its catalog.
    pub fn named_error<'e>(&self, error: &'e SqlError) -> Cow<'e, SqlError> {
        let fields = error.fields();
        let texts = [Some(&fields.message), fields.detail.as_ref(), fields.hint.as_ref(), fields.context.as_ref()];
        if !texts.into_iter().flatten().any(|text| text.contains(MARK)) {
            return Cow::Borrowed(error);
        }
        let mut error = error.clone();
        let fields = error.fields_mut();
        let others = [&mut fields.detail, &mut fields.hint, &mut fields.context];
        for text in others.into_iter().flatten().chain([&mut fields.message]) {
            *text = self.with_type_names(text).into_owned();
        }
        Cow::Owned(error)
    }
}
