//! Line editing, history and the password prompt.

use std::fs::File;
use std::io::{self, ErrorKind, IsTerminal, Stdin, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use cairn_client::{Config, Connection, Error, Result};
use cairn_dump::{Lines, Pending};
use liner::{Buffer, Context, Editor, Emacs, KeyMap, Prompt};
use termion::event::Key;
use termion::input::{Keys, TermRead};

use crate::Control;
use crate::completion::Completion;

/// The number of history entries that are loaded. A file with twice as many is shortened.
const HISTORY_ENTRIES: usize = 1000;
/// Replaces line feeds in the history file, as in psql's.
const LINE_FEED: &str = "\u{1}";

/// Connects, and asks at the terminal for a password that the server requires.
pub fn connect(config: &Config) -> Result<Connection> {
    let error = match Connection::connect(config) {
        Err(error) if error.code() == "28P01" && config.password.is_none() => error,
        done => return done,
    };
    let ask = || {
        let mut terminal = termion::get_tty()?;
        write!(terminal, "Password for user {}: ", config.user)?;
        let password = terminal.try_clone()?.read_passwd(&mut terminal);
        writeln!(terminal).and(password)
    };
    let Some(password) = io::stdin().is_terminal().then(ask).and_then(|answer| answer.ok().flatten()) else {
        return Err(Error::new(error.code(), format!("{error}; set PGPASSWORD, or put it in the URL")));
    };
    let mut config = config.clone();
    config.password = Some(password);
    Connection::connect(&config)
}

/// The lines that a user types.
pub(crate) struct Terminal {
    /// The prompt's text before and after the character for the state of the statement.
    pub(crate) prompt: (String, &'static str),
    pub(crate) completion: Completion,
    control: Control,
    context: Context,
    /// It reads ahead, so it must outlive a line for pasted text to stay intact.
    keys: Keys<Stdin>,
    history_file: Option<PathBuf>,
    /// The lines of the current statement, which become one history entry.
    entry: String,
}

impl Terminal {
    pub(crate) fn new(config: Config, control: Control) -> Self {
        let history_file = std::env::home_dir().map(|home| home.join(".cairn_history"));
        let mut context = Context::new();
        context.word_divider_fn = Box::new(words);
        // The shell works without a history file, so all errors on it are ignored.
        if let Some((path, text)) =
            history_file.as_ref().and_then(|path| Some((path, std::fs::read_to_string(path).ok()?)))
        {
            let entries: Vec<&str> = text.lines().collect();
            let recent = &entries[entries.len().saturating_sub(HISTORY_ENTRIES)..];
            for entry in recent {
                let _ = context.history.push(entry.replace(LINE_FEED, "\n").into());
            }
            if entries.len() > 2 * HISTORY_ENTRIES {
                let _ = std::fs::write(path, recent.join("\n") + "\n");
            }
        }
        let (prompt, completion, keys) = (Default::default(), Completion::new(config), io::stdin().keys());
        Self { prompt, completion, control, context, keys, history_file, entry: String::new() }
    }

    /// Adds the lines since the last call to the history. Entries that mention a password are not written to the file.
    pub(crate) fn remember(&mut self) {
        let entry = std::mem::take(&mut self.entry);
        let entry = entry.trim();
        if entry.is_empty() {
            return;
        }
        let _ = self.context.history.push(entry.into());
        if let Some(path) = self.history_file.as_ref().filter(|_| !entry.to_lowercase().contains("password")) {
            let file = File::options().append(true).create(true).mode(0o600).open(path);
            let _ = file.and_then(|mut file| file.write_all((entry.replace('\n', LINE_FEED) + "\n").as_bytes()));
        }
    }

    fn edit(&mut self, prompt: String, pending: Pending) -> io::Result<String> {
        self.control.begin_editing()?;
        let mut editor = Editor::new(io::stdout(), Prompt::from(prompt), None, &mut self.context)?;
        let mut keymap = Emacs::new();
        let is_text = matches!(pending, Pending::CopyData | Pending::Statement('\'' | '$'));
        loop {
            editor.flush()?;
            match self.keys.next().ok_or(ErrorKind::UnexpectedEof)? {
                // A tab completes only a word. Pasted indentation, strings and the rows of COPY keep their tabs.
                Ok(Key::Char('\t')) if is_text || !follows_word(&editor) => editor.insert_after_cursor('\t')?,
                Ok(key) => {
                    // The editor takes Enter to close a list of completions, and would join two pasted lines.
                    if key == Key::Char('\n') {
                        editor.skip_completions_hint();
                    }
                    if keymap.handle_key(key, &mut editor, &mut self.completion)? {
                        return Ok(editor.into());
                    }
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }
}

impl Lines for Terminal {
    fn next_line(&mut self, pending: Pending) -> Result<Option<String>> {
        let (before, after) = &self.prompt;
        let prompt = match pending {
            Pending::Nothing => format!("{before}={after}"),
            Pending::Statement(state) => format!("{before}{state}{after}"),
            Pending::CopyData => ">> ".to_owned(),
        };
        if pending == Pending::Nothing {
            self.remember();
        }
        let line = self.edit(prompt, pending);
        let _ = io::stdout().flush();
        self.control.end_editing();
        match line {
            Ok(line) => {
                let line = line + "\n";
                self.entry += if pending == Pending::CopyData { "" } else { &line };
                Ok(Some(line))
            }
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(None),
            Err(error) if error.kind() == ErrorKind::Interrupted => Err(Error::new("57014", "canceled by the user")),
            Err(error) => Err(Error::new("58030", format!("cannot read the terminal: {error}"))),
        }
    }
}

/// Returns the character ranges of the words in a line. A qualified name is one word, and so is a backslash command.
fn words(line: &Buffer) -> Vec<(usize, usize)> {
    let mut words: Vec<(usize, usize)> = Vec::new();
    for (at, _) in line.chars().enumerate().filter(|(_, c)| c.is_alphanumeric() || "_.\\\"".contains(**c)) {
        match words.last_mut().filter(|(_, end)| *end == at) {
            Some((_, end)) => *end += 1,
            None => words.push((at, at + 1)),
        }
    }
    words
}

/// Returns whether the cursor is directly after a word that is not in a string.
fn follows_word(editor: &Editor<'_, io::Stdout>) -> bool {
    let (line, cursor) = (editor.current_buffer(), editor.cursor());
    let quotes = line.chars().take(cursor).filter(|character| **character == '\'').count();
    quotes.is_multiple_of(2) && words(line).iter().any(|(_, end)| *end == cursor)
}
