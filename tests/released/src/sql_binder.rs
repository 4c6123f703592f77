//! The released public items of `cairn-sql-binder`.

items! {
    cairn_sql_binder {
        BindSettings Binder Bound CallsApart FarTier Flags KeyQuery Lifted Literal LiteralKind LockQuery NamedLock
        Notice Parameter ParsedStatement ROW_ID_TYPE TableUse Triggered Upsert implies lift parse plan_constants
        relation_kind relations_named rules_of view_text with_escapes
    }
    cairn_sql_binder::ddl {
        AlterTable CollationDdl CreateTable Ddl DropKind GrantChange Granted Indexes NewColumn NewForeignKey NewType
        RoutineDdl SetTier StatisticsChange TablePart TriggerChange TypeDdl
    }
    cairn_sql_binder::elsewhere {
        Among InsertFrame Mention Place TableRows Writer decides explained_text insert_frame with_named_types
    }
    cairn_sql_binder::files {
        FileCall FileFormat FileOption FileRelation FileRows Files
    }
    cairn_sql_binder::groups_apart {
        Combine GroupsApart
    }
    cairn_sql_binder::merge {
        Merge MergeAction MergeClause Values
    }
    cairn_sql_binder::notice {
        Notice
    }
    cairn_sql_binder::procedure {
        Block Declaration Dynamic Handler Into Over Raise Step Target VariableType Variables condition parse_block
    }
    cairn_sql_binder::quantified {
        Compared MEMBERS_MIN Question is_fixed list_kind negator
    }
    cairn_sql_binder::run_as {
        split
    }
    cairn_sql_binder::tree {
        AggregateCall Body BoundCheck ConflictAction Cte CteId Ddl Delete Distinct Expr ExprSort Frame FrameBound
        FrameExclusion FrameUnits FromItem Grouping Insert InsertSource JoinKind LockStrength LockWait Locking Merge
        OnConflict OutputColumn Query ROW_ID_COLUMN RelId Select SetKind SortKey Statement Subquery Subscript Target
        Update Utility WindowCall WindowFunction
    }
    cairn_sql_binder::utility {
        Copy CopyFormat CopySource DatabaseCommand DatabaseOptions DefaultsChange Discard ExplainFormat FetchDirection
        IsolationLevel RoleCommand RoleOptions TableLock TransactionModes Utility
    }
}

methods! {
    cairn_sql_binder::Binder {
        bind bound_index_expression bound_index_predicate check_view closed domain_check fresh_relation new rebind_index
        remote_search_path table_check table_default table_generated table_insert view_source with_literals
        with_variables
    }
    cairn_sql_binder::CallsApart {
        has_calls over
    }
    cairn_sql_binder::FarTier {
        among named weight
    }
    cairn_sql_binder::Lifted {
        kinds parameters
    }
    cairn_sql_binder::Literal {
        to_datum
    }
    cairn_sql_binder::ParsedStatement {
        text
    }
    cairn_sql_binder::Triggered {
        write_of_changes
    }
    cairn_sql_binder::Upsert {
        may_keep update
    }
    cairn_sql_binder::ddl::Indexes {
        has
    }
    cairn_sql_binder::ddl::TypeDdl {
        tag
    }
    cairn_sql_binder::elsewhere::Mention {
        among pinned
    }
    cairn_sql_binder::files::FileFormat {
        function
    }
    cairn_sql_binder::groups_apart::GroupsApart {
        rest
    }
    cairn_sql_binder::procedure::Variables {
        are_as as_parameters new types
    }
    cairn_sql_binder::quantified::Compared {
        kind test
    }
    cairn_sql_binder::quantified::Question {
        of
    }
    cairn_sql_binder::tree::InsertSource {
        to_query
    }
    cairn_sql_binder::utility::CopyFormat {
        csv text
    }
}
