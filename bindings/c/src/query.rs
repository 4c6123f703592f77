//! One call of `cairn_query`: binds its JSON parameters, and writes its result as JSON.

use cairn::client::json::{Encoding, UserTypes, parameter_text, write_string};
use cairn::client::{Column, QueryResult, Response, Type, number_named_placeholders, number_placeholders};
use cairn::{Connection, Error, Result};
use serde_json::Value;

/// Runs `sql`, and loads the names of the user-defined types in its result.
pub(crate) fn run(
    connection: &mut Connection,
    types: &mut UserTypes,
    sql: &str,
    params: Option<&str>,
) -> Result<QueryResult> {
    let invalid = |problem: &str| Error::new("22023", format!("invalid parameters: {problem}"));
    let params = params.map(serde_json::from_str::<Value>).transpose().map_err(|error| invalid(&error.to_string()))?;
    let result = match &params {
        None => last_result(connection.simple_query(sql)?)?,
        Some(Value::Array(values)) => {
            let sql = if values.is_empty() { sql.into() } else { number_placeholders(sql) };
            run_with(connection, types, &sql, &values.iter().collect::<Vec<_>>())?
        }
        Some(Value::Object(values)) => {
            let (sql, names) = number_named_placeholders(sql, |name| values.contains_key(name));
            run_with(connection, types, &sql, &names.iter().map(|name| &values[*name]).collect::<Vec<_>>())?
        }
        Some(_) => return Err(invalid("they must be a JSON array or object")),
    };
    types.load(connection, result.columns.as_deref().unwrap_or_default().iter().map(Column::data_type))?;
    Ok(result)
}

fn run_with(connection: &mut Connection, types: &mut UserTypes, sql: &str, values: &[&Value]) -> Result<QueryResult> {
    // A JSON array is a SQL array or a json value, depending on its parameter. Only then is a second round trip needed.
    let prepared = values.iter().any(|value| value.is_array()).then(|| connection.prepare(sql)).transpose()?;
    let parameters = prepared.as_ref().map(|prepared| prepared.parameters()).unwrap_or_default();
    types.load(connection, parameters.iter())?;
    let text = |(position, value): (usize, &&Value)| match parameters.get(position) {
        Some(data_type) => parameter_text(value, types.encoding(data_type).is_array(), data_type),
        None => parameter_text(value, false, &Type::UNKNOWN),
    };
    let texts: Vec<Option<String>> = values.iter().enumerate().map(text).collect();
    let texts: Vec<Option<&str>> = texts.iter().map(Option::as_deref).collect();
    last_result(match &prepared {
        Some(prepared) => connection.run_text(prepared, &texts)?,
        None => connection.stream_text(sql, &texts)?,
    })
}

fn last_result(response: Response<'_>) -> Result<QueryResult> {
    Ok(response.results()?.pop().unwrap_or_default())
}

/// Returns the result in the form of `POST /v1/query`.
pub(crate) fn to_json(result: &QueryResult, types: &UserTypes, notices: &[String]) -> Vec<u8> {
    let columns = result.columns.as_deref().unwrap_or_default();
    let encodings: Vec<Encoding> = columns.iter().map(|column| types.encoding(column.data_type())).collect();
    let mut json = b"{\"columns\":".to_vec();
    write_list(columns, &mut json, |column, json| write_string(column.name(), json));
    json.extend_from_slice(b",\"types\":");
    write_list(columns, &mut json, |column, json| write_string(types.name(column.data_type()), json));
    json.extend_from_slice(b",\"rows\":");
    write_list(&result.rows, &mut json, |row, json| {
        let values = encodings.iter().enumerate();
        write_list(values, json, |(position, encoding), json| encoding.write(row.text(position), json));
    });
    json.extend_from_slice(b",\"command\":");
    write_string(result.tag.command(), &mut json);
    let count = result.tag.rows().unwrap_or(result.rows.len() as u64);
    json.extend_from_slice(format!(",\"row_count\":{count}").as_bytes());
    if !notices.is_empty() {
        json.extend_from_slice(b",\"notices\":");
        write_list(notices, &mut json, |notice, json| write_string(notice, json));
    }
    json.push(b'}');
    json
}

fn write_list<T>(items: impl IntoIterator<Item = T>, json: &mut Vec<u8>, mut write: impl FnMut(T, &mut Vec<u8>)) {
    json.push(b'[');
    for (position, item) in items.into_iter().enumerate() {
        if position > 0 {
            json.push(b',');
        }
        write(item, json);
    }
    json.push(b']');
}
