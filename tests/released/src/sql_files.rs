//! The released public items of `cairn-sql-files`.

items! {
    cairn_sql_files {
        FileReader FileWriter NoFiles ParquetColumns ParquetReader ParquetWriter ServerFiles
    }
}

methods! {
    cairn_sql_files::FileReader {
        open read
    }
    cairn_sql_files::FileWriter {
        create finish write
    }
    cairn_sql_files::ParquetColumns {
        prepare
    }
    cairn_sql_files::ParquetReader {
        batch columns open want
    }
    cairn_sql_files::ParquetWriter {
        finish new write
    }
}
