//! CREATE and ALTER of casts, operators and event triggers, and the options of range types.

use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::object::{Cast, Definition, EventTrigger, Object, Operator, estimators};
use cairn_sql_catalog::operator_class;
use cairn_sql_catalog::schema::{Method, Oid};
use cairn_sql_parser::ast::defined_object::{AlterObject, DefinitionOption, ObjectStatement};
use cairn_sql_parser::ast::object::ObjectSpec;
use cairn_sql_parser::ast::{Name, ObjectName, TypeName};
use cairn_sql_parser::grammar::NAME_BYTES_MAX;
use cairn_sql_parser::position::strip;
use cairn_sql_types::info::TypeInfo;
use cairn_sql_types::kernel::{Body, Volatility};
use cairn_sql_types::resolve::binary_coercible;
use cairn_sql_types::user::{Form, RangeOptions, UserKind, UserType};
use cairn_sql_types::{SqlError, SqlState, TypeId, casts, functions};

use super::create_table::check_writable_schema;
use super::grant::{alter_owner, resolve_role};
use super::object_address::find_object;
use super::user_types::new_type;
use crate::bind::access::{check_execute, check_type_usage, insufficient_privilege};
use crate::bind::expr::collation::resolve_collation;
use crate::bind::namespace::{creation_schema, find_schema};
use crate::bind::types::{base_type, resolve_argument_type};
use crate::bind::{Binder, type_name};
use crate::ddl::{Ddl, TypeDdl};
use crate::object::ObjectDdl;

const INVALID_FUNCTION: SqlState = SqlState::of(b"42P13");

/// The object types whose CREATE, ALTER and DROP commands can fire event triggers in PostgreSQL.
const EVENT_OBJECTS: &str = "ACCESS METHOD,AGGREGATE,CAST,COLLATION,CONVERSION,DEFAULT PRIVILEGES,DOMAIN,EXTENSION,\
    FOREIGN DATA WRAPPER,FOREIGN TABLE,FUNCTION,INDEX,LANGUAGE,LARGE OBJECT,MATERIALIZED VIEW,OPERATOR,OPERATOR CLASS,\
    OPERATOR FAMILY,OWNED,POLICY,PROCEDURE,PUBLICATION,ROUTINE,RULE,SCHEMA,SEQUENCE,SERVER,STATISTICS,SUBSCRIPTION,\
    TABLE,TABLE AS,TEXT SEARCH CONFIGURATION,TEXT SEARCH DICTIONARY,TEXT SEARCH PARSER,TEXT SEARCH TEMPLATE,TRANSFORM,\
    TRIGGER,TYPE,USER MAPPING,VIEW";
/// The other commands that can.
const EVENT_COMMANDS: [&str; 7] = [
    "COMMENT",
    "GRANT",
    "REVOKE",
    "SELECT INTO",
    "REFRESH MATERIALIZED VIEW",
    "IMPORT FOREIGN SCHEMA",
    "SECURITY LABEL",
];

pub(super) fn invalid<T>(message: impl Into<String>) -> Result<T, SqlError> {
    Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message))
}

pub(super) fn syntax_error<T>(message: impl Into<String>) -> Result<T, SqlError> {
    Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
}

pub(super) fn bind_object_statement(binder: &mut Binder<'_>, statement: &ObjectStatement) -> Result<Ddl, SqlError> {
    let (schema, name, definition, tag) = match statement {
        ObjectStatement::CreateCast { source, target, function, method, context } => {
            let (source, target) = (usable_type(binder, source)?, usable_type(binder, target)?);
            let cast = Cast { source, target, function: Oid(0), context: *context, method: *method };
            (Oid(0), "", Definition::Cast(complete_cast(binder, cast, function.as_deref())?), "CREATE CAST")
        }
        ObjectStatement::OperatorSet(own) => {
            let object = super::operator_family::bind_operator_set(binder, own)?;
            return put(binder, object, own.tag);
        }
        ObjectStatement::TextSearch(own) => return super::text_search::bind_text_search(binder, own),
        ObjectStatement::CreateOperator { name, options } => {
            let schema = creation_schema(binder, name).map_err(strip)?;
            (schema, name.last(), Definition::Operator(bind_operator(binder, name.last(), options)?), "CREATE OPERATOR")
        }
        ObjectStatement::CreateEventTrigger { name, event, filters, function } => {
            let trigger = bind_event_trigger(binder, &event.text, filters, function)?;
            (Oid(0), &*name.text, Definition::EventTrigger(trigger), "CREATE EVENT TRIGGER")
        }
        ObjectStatement::Alter { object, action, tag } => return alter_object(binder, object, action, tag),
    };
    put(binder, Object { oid: Oid(0), schema, name: name.to_owned(), definition }, tag)
}

/// Checks that the object's schema can hold it, and that its name is free.
fn put(binder: &Binder<'_>, object: Object, tag: &'static str) -> Result<Ddl, SqlError> {
    let (kind, name, objects) = (object.kind(), &object.name, &binder.catalog.objects);
    check_writable_schema(object.schema)?;
    if object.schema.is_temporary_schema() {
        return Err(SqlError::unsupported(format!("a temporary {kind}")));
    }
    if let Some(operator) = object.operator() {
        if objects.operator(&[object.schema], name, &operator.operands).is_some_and(|other| other.oid != object.oid) {
            return Err(SqlError::new(SqlState::of(b"42723"), format!("operator {name} already exists")));
        }
    } else if let Some(method) = object.operator_set().map(|set| &set.method) {
        if objects.operator_set(kind, object.schema, name, method).is_some_and(|other| other.oid != object.oid) {
            let message = format!("{kind} \"{name}\" for access method \"{method}\" already exists");
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
        }
    } else if !name.is_empty() && objects.named(kind, object.schema, name).is_some_and(|other| other.oid != object.oid)
    {
        let schema = binder.catalog.schema_by_oid(object.schema).map(|own| format!(" in schema \"{}\"", own.name));
        let message = format!("{kind} \"{name}\" already exists{}", schema.unwrap_or_default());
        return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
    }
    Ok(Ddl::Object(ObjectDdl::Put { object, tag }))
}

fn alter_object(
    binder: &mut Binder<'_>,
    spec: &ObjectSpec,
    action: &AlterObject,
    tag: &'static str,
) -> Result<Ddl, SqlError> {
    let (class, oid) = find_object(binder, spec)?.map_err(|missing| missing.error)?;
    let found =
        binder.catalog.objects.get(oid).ok_or_else(|| SqlError::unsupported(format!("{tag} on a built-in object")))?;
    let mut object = Object::clone(found);
    match (action, &mut object.definition) {
        (AlterObject::Owner(owner), _) => {
            if class == class::EVENT_TRIGGER && !binder.settings.shared.is_superuser(resolve_role(binder, owner)?) {
                let message = format!("permission denied to change owner of event trigger \"{}\"", object.name);
                return Err(insufficient_privilege(message).hint("The owner of an event trigger must be a superuser."));
            }
            return alter_owner(binder, class, oid, owner, tag);
        }
        (AlterObject::Rename(to), _) => object.name = to.text.to_string(),
        (AlterObject::Schema(to), _) => {
            let missing =
                || SqlError::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{}\" does not exist", to.text));
            object.schema = find_schema(binder, &to.text).ok_or_else(missing)?;
        }
        (AlterObject::Enable(letter), Definition::EventTrigger(trigger)) => trigger.enabled = *letter,
        (AlterObject::Options(options), Definition::Operator(operator)) => {
            for option in options {
                match &*option.name.text {
                    "restrict" => operator.restrict = estimator(option, false)?,
                    "join" => operator.join = estimator(option, true)?,
                    name @ ("leftarg" | "rightarg" | "function" | "procedure" | "commutator" | "negator" | "hashes"
                    | "merges") => {
                        return syntax_error(format!("operator attribute \"{name}\" cannot be changed"));
                    }
                    name => return syntax_error(format!("operator attribute \"{name}\" not recognized")),
                }
            }
        }
        _ => return Err(SqlError::internal("the action does not apply to this kind of object")),
    }
    put(binder, object, tag)
}

pub(super) fn usable_type(binder: &mut Binder<'_>, name: &TypeName) -> Result<TypeId, SqlError> {
    let ty = resolve_argument_type(binder, name).map_err(strip)?;
    check_type_usage(binder, ty).map(|()| ty.id)
}

fn is_pseudo_type(ty: TypeId) -> bool {
    TypeInfo::of(ty).is_some_and(|info| info.kind == 'p')
}

/// A built-in or user-defined function that an object calls.
pub(super) struct SupportFunction {
    pub(super) oid: Oid,
    pub(super) args: Vec<TypeId>,
    pub(super) result: TypeId,
    is_immutable: bool,
}

/// Looks up a function, and requires EXECUTE on it.
pub(super) fn support_function(binder: &mut Binder<'_>, spec: &ObjectSpec) -> Result<SupportFunction, SqlError> {
    let (_, oid) = find_object(binder, spec)?.map_err(|missing| missing.error)?;
    let (args, result, is_immutable) = match (binder.catalog.routine(oid), functions::by_oid(oid.0)) {
        (Some(own), _) if !own.set && own.aggregate().is_none() => {
            check_execute(binder, own, &own.name, false)?;
            (own.signature(), TypeId(own.result), own.volatility == 'i')
        }
        (None, Some(own)) if !matches!(own.body, Body::Set(..) | Body::Window) => {
            (own.args.to_vec(), own.result, own.volatility == Volatility::Immutable)
        }
        _ => return Err(SqlError::unsupported("an aggregate, window or set-returning function in this definition")),
    };
    Ok(SupportFunction { oid, args, result, is_immutable })
}

fn function_spec(name: &ObjectName, args: Vec<TypeName>) -> ObjectSpec {
    ObjectSpec::Routine { kind: "function", name: name.clone(), args: Some(args) }
}

fn complete_cast(binder: &mut Binder<'_>, mut cast: Cast, function: Option<&ObjectSpec>) -> Result<Cast, SqlError> {
    let (source, target) = (cast.source, cast.target);
    for (side, ty) in [("source", source), ("target", target)] {
        if is_pseudo_type(ty) {
            let message = format!("{side} data type {} is a pseudo-type", type_name(ty));
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
    }
    if source.is_domain() || target.is_domain() {
        let side = if source.is_domain() { "source" } else { "target" };
        binder.warning(format!("cast will be ignored because the {side} data type is a domain"));
    }
    if let Some(function) = function {
        let SupportFunction { oid, args, result, .. } = support_function(binder, function)?;
        let fits = |from: TypeId, to| {
            from == to || base_type(binder, from.into()).is_ok_and(|(base, _)| binary_coercible(base.id, to))
        };
        match args[..] {
            [] | [_, _, _, _, ..] => return invalid("cast function must take one to three arguments"),
            [first, ..] if !fits(source, first) => {
                return invalid("argument of cast function must match or be binary-coercible from source data type");
            }
            [_, second, ..] if second != TypeId::INT4 => {
                return invalid("second argument of cast function must be type integer");
            }
            [_, _, third] if third != TypeId::BOOL => {
                return invalid("third argument of cast function must be type boolean");
            }
            _ if !fits(result, target) => {
                return invalid(
                    "return data type of cast function must match or be binary-coercible to target data type",
                );
            }
            _ => cast.function = oid,
        }
    }
    if source == target {
        return invalid("source data type and target data type are the same");
    }
    if casts::find(source, target).is_some()
        || source.multirange() == Some(target)
        || binder.catalog.objects.cast(source, target).is_some()
    {
        let message = format!("cast from type {} to type {} already exists", type_name(source), type_name(target));
        return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
    }
    // For these types, the conversion through text is the one without a function.
    let is_text = |ty| {
        matches!(ty, TypeId::TEXT | TypeId::VARCHAR | TypeId::BPCHAR | TypeId::CITEXT | TypeId::JSON | TypeId::XML)
    };
    if cast.method == 'b' && !(is_text(source) && is_text(target)) {
        return Err(SqlError::unsupported("a cast WITHOUT FUNCTION between these types")
            .hint("Use WITH INOUT or WITH FUNCTION."));
    }
    Ok(cast)
}

fn estimator(option: &DefinitionOption, is_join: bool) -> Result<Oid, SqlError> {
    let Some(name) = &option.value else { return Ok(Oid(0)) };
    estimators(is_join).find(|(own, ..)| own == name.last()).map(|(.., oid)| oid).ok_or_else(|| {
        let args = if is_join { "smallint, internal" } else { "integer" };
        let message = format!("function {}(internal, oid, internal, {args}) does not exist", name.display());
        SqlError::new(SqlState::UNDEFINED_FUNCTION, message)
    })
}

fn bind_operator(binder: &mut Binder<'_>, symbol: &str, options: &[DefinitionOption]) -> Result<Operator, SqlError> {
    let refuse = |message: &str| Err(SqlError::new(INVALID_FUNCTION, message));
    let (mut operator, mut function, mut left, mut right) = (Operator::default(), None, None, None);
    for option in options {
        let word = option.value.as_ref().map(|value| value.last().to_owned());
        let is_on = !matches!(word.as_deref(), Some("false" | "off"));
        match &*option.name.text {
            _ if option.ty.as_ref().is_some_and(|ty| ty.setof) => {
                return refuse("SETOF type not allowed for operator argument");
            }
            "leftarg" => left = option.ty.as_ref(),
            "rightarg" => right = option.ty.as_ref(),
            "function" | "procedure" => function = option.value.as_ref(),
            "commutator" => operator.commutator = word,
            "negator" => operator.negator = word,
            "restrict" => operator.restrict = estimator(option, false)?,
            "join" => operator.join = estimator(option, true)?,
            "hashes" => operator.hashes = is_on,
            "merges" | "sort1" | "sort2" | "ltcmp" | "gtcmp" => operator.merges = is_on,
            other => binder.warning(format!("operator attribute \"{other}\" not recognized")),
        }
    }
    let Some(function) = function else { return refuse("operator function must be specified") };
    let operands: Vec<TypeName> = match (left, right) {
        (None, None) => return refuse("operator argument types must be specified"),
        (Some(_), None) => {
            return Err(SqlError::new(INVALID_FUNCTION, "operator right argument type must be specified")
                .detail("Postfix operators are not supported."));
        }
        _ => left.into_iter().chain(right).cloned().collect(),
    };
    operator.operands = operands.iter().map(|ty| usable_type(binder, ty)).collect::<Result<_, _>>()?;
    let SupportFunction { oid, result, .. } = support_function(binder, &function_spec(function, operands))?;
    check_type_usage(binder, result.into())?;
    let (not_binary, not_boolean) = (left.is_none().then_some("binary"), (result != TypeId::BOOL).then_some("boolean"));
    let clauses = [
        (operator.commutator.is_some(), not_binary, "have commutators"),
        (operator.negator.is_some(), not_boolean, "have negators"),
        (operator.restrict != Oid(0), not_boolean, "have restriction selectivity"),
        (operator.join != Oid(0), not_binary.or(not_boolean), "have join selectivity"),
        (operator.merges, not_binary.or(not_boolean), "merge join"),
        (operator.hashes, not_binary.or(not_boolean), "hash"),
    ];
    for clause in clauses {
        if let (true, Some(kind), what) = clause {
            return refuse(&format!("only {kind} operators can {what}"));
        }
    }
    if operator.negator.as_deref() == Some(symbol) {
        return refuse("operator cannot be its own negator or sort operator");
    }
    Ok(Operator { function: oid, ..operator })
}

fn bind_event_trigger(
    binder: &mut Binder<'_>,
    event: &str,
    filters: &[(Name, Vec<Box<str>>)],
    function: &ObjectName,
) -> Result<EventTrigger, SqlError> {
    if !matches!(event, "ddl_command_start" | "ddl_command_end" | "sql_drop" | "table_rewrite") {
        return syntax_error(format!("unrecognized event name \"{event}\""));
    }
    if let Some((variable, _)) = filters.iter().find(|(variable, _)| &*variable.text != "tag") {
        return syntax_error(format!("unrecognized filter variable \"{}\"", variable.text));
    }
    if filters.len() > 1 {
        return syntax_error("filter variable \"tag\" specified more than once");
    }
    let tags = filters.iter().flat_map(|(_, tags)| tags).map(|tag| event_tag(event, tag)).collect::<Result<_, _>>()?;
    let SupportFunction { oid, result, .. } = support_function(binder, &function_spec(function, Vec::new()))?;
    if result != TypeId::EVENT_TRIGGER {
        return invalid(format!("function {} must return type event_trigger", function.display()));
    }
    Ok(EventTrigger { event: event.to_owned(), function: oid, enabled: 'O', tags })
}

/// Validates a command tag of WHEN, and returns it in upper case.
fn event_tag(event: &str, written: &str) -> Result<String, SqlError> {
    let tag = written.to_uppercase();
    let object = ["CREATE ", "ALTER ", "DROP "].into_iter().find_map(|verb| tag.strip_prefix(verb)).unwrap_or_default();
    let is_refused = matches!(object, "DATABASE" | "ROLE" | "TABLESPACE" | "EVENT TRIGGER" | "SYSTEM")
        || matches!(&*tag, "TRUNCATE TABLE" | "REINDEX" | "CLUSTER" | "VACUUM")
        || event == "table_rewrite" && !matches!(&*tag, "ALTER TABLE" | "ALTER TYPE" | "ALTER MATERIALIZED VIEW");
    if is_refused {
        return Err(SqlError::unsupported_message(format!("event triggers are not supported for {written}")));
    }
    if !EVENT_COMMANDS.contains(&&*tag) && EVENT_OBJECTS.split(',').all(|known| known != object) {
        return syntax_error(format!("filter value \"{written}\" not recognized for filter variable \"tag\""));
    }
    Ok(tag)
}

/// Binds CREATE TYPE ... AS RANGE.
pub(super) fn create_range(
    binder: &mut Binder<'_>,
    name: &ObjectName,
    options: &[DefinitionOption],
) -> Result<Ddl, SqlError> {
    for (at, option) in options.iter().enumerate() {
        match &*option.name.text {
            own if options[..at].iter().any(|other| &*other.name.text == own) => {
                return syntax_error("conflicting or redundant options");
            }
            "subtype" | "subtype_opclass" | "collation" | "subtype_diff" | "multirange_type_name" => {}
            "canonical" => return Err(SqlError::unsupported("a range type with a canonical function")),
            other => return syntax_error(format!("type attribute \"{other}\" not recognized")),
        }
    }
    let option = |name: &str| options.iter().find(|option| &*option.name.text == name);
    let value = |name: &str| option(name).and_then(|option| option.value.as_ref());
    let Some(written) = option("subtype").and_then(|option| option.ty.as_ref()) else {
        return syntax_error("type attribute \"subtype\" is required");
    };
    let subtype = usable_type(binder, written)?;
    if is_pseudo_type(subtype) {
        return Err(SqlError::new(
            SqlState::DATATYPE_MISMATCH,
            format!("range subtype cannot be {}", type_name(subtype)),
        ));
    }
    let id = TypeId::user_range(subtype, 0)
        .ok_or_else(|| SqlError::unsupported(format!("a range of type {}", type_name(subtype))))?;
    let default_class = operator_class::default_of(Method::Btree, subtype).map(|class| class.name);
    if value("subtype_opclass").is_some_and(|class| Some(class.last()) != default_class) {
        return Err(SqlError::unsupported("a range type with a non-default operator class"));
    }
    let collation = range_collation(binder, subtype, value("collation"))?;
    let difference = value("subtype_diff").map_or(Ok(0), |function| difference_function(binder, function, written))?;
    let range = new_type(binder, name, UserKind::Range, Form::Range(RangeOptions { difference, collation }))?;
    let multirange_name = value("multirange_type_name").cloned().unwrap_or_else(|| default_multirange_name(name));
    let multirange = new_type(binder, &multirange_name, UserKind::Range, Form::Multirange)?;
    if [&range, &multirange].iter().any(|ty| Oid(ty.schema).is_temporary_schema()) {
        return Err(SqlError::unsupported("a temporary range type"));
    }
    if (range.schema, &range.name) == (multirange.schema, &multirange.name) {
        return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, format!("type \"{}\" already exists", range.name)));
    }
    Ok(Ddl::Type(TypeDdl::CreateRange(UserType { id, ..range }, multirange)))
}

fn range_collation(binder: &mut Binder<'_>, subtype: TypeId, name: Option<&ObjectName>) -> Result<u32, SqlError> {
    let default = TypeInfo::of(subtype).map_or(0, |info| info.collation);
    if default == 0 && name.is_some() {
        let message = "range collation specified but subtype does not support collation";
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    }
    let oid = name.map_or(Ok(default), |name| resolve_collation(binder, &name.parts)).map_err(strip)?;
    if binder.catalog.sort_locale(oid).is_some() || Oid(oid) >= Oid::FIRST_USER {
        let error = SqlError::unsupported("a range type with a linguistic or user-defined collation");
        return Err(error.hint("Specify COLLATION = \"C\"."));
    }
    Ok(oid)
}

fn difference_function(binder: &mut Binder<'_>, name: &ObjectName, subtype: &TypeName) -> Result<u32, SqlError> {
    let found = support_function(binder, &function_spec(name, vec![subtype.clone(); 2]))?;
    let signature = cairn_sql_types::resolve::call_signature(&name.display(), &found.args);
    match found.result {
        TypeId::FLOAT8 if found.is_immutable => Ok(found.oid.0),
        TypeId::FLOAT8 => invalid(format!("range subtype diff function {signature} must be immutable")),
        _ => invalid(format!("range subtype diff function {signature} must return type double precision")),
    }
}

fn default_multirange_name(range: &ObjectName) -> ObjectName {
    const SUFFIX: &str = "_multirange";
    let (own, mut name) = (range.last(), range.clone());
    let text = match own.contains("range") {
        true => own.replacen("range", "multirange", 1),
        false => format!("{}{SUFFIX}", &own[..own.floor_char_boundary(NAME_BYTES_MAX - SUFFIX.len())]),
    };
    if let Some(last) = name.parts.last_mut() {
        last.text = text[..text.floor_char_boundary(NAME_BYTES_MAX)].into();
    }
    name
}
