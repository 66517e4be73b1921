//! Finds and reads the files with declarations.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use strom_config::decode_text;
use strom_declarations::Declarations;

use crate::exit::Error;
use crate::output::Output;
use crate::text_file::is_guessed;

/// A topic needs a few hundred bytes, so this is enough for tens of thousands.
const FILE_BYTES_MAX: u64 = 16 << 20;
const ENDINGS: [&str; 3] = ["yaml", "yml", "json"];

pub(super) fn read(paths: &[PathBuf], output: &mut Output) -> Result<Declarations, Error> {
    let mut files = Vec::new();
    for path in paths {
        if path.is_dir() {
            for file in files_in(path)? {
                files.push(name_and_text(&file, &mut open(&file)?, output)?);
            }
        } else if path == Path::new("-") {
            files.push(name_and_text(
                Path::new("stdin"),
                &mut output.take_input(),
                output,
            )?);
        } else {
            files.push(name_and_text(path, &mut open(path)?, output)?);
        }
    }
    let declared = Declarations::of_files(&files)?;
    for note in &declared.notes {
        output.note(note);
    }
    if !declared.has_resources {
        let what = "the files declare no topic, user or quota; `strom apply --export` prints examples";
        return Err(Error::Usage(what.to_owned()));
    }
    Ok(declared)
}

fn input(path: &Path, source: io::Error) -> Error {
    Error::Input {
        what: format!("cannot read {}", path.display()),
        source,
    }
}

fn open(path: &Path) -> Result<File, Error> {
    File::open(path).map_err(|source| input(path, source))
}

/// The files in the folder, sorted by name, without subfolders.
fn files_in(folder: &Path) -> Result<Vec<PathBuf>, Error> {
    let entries = fs::read_dir(folder).and_then(|entries| entries.collect::<io::Result<Vec<_>>>());
    let paths = entries.map_err(|source| input(folder, source))?.into_iter();
    let is_meant = |path: &PathBuf| {
        let ending = path.extension().unwrap_or_default();
        ENDINGS.iter().any(|known| ending.eq_ignore_ascii_case(known)) && path.is_file()
    };
    let mut files: Vec<PathBuf> = paths.map(|entry| entry.path()).filter(is_meant).collect();
    files.sort();
    if files.is_empty() {
        let what = format!(
            "{}: the directory has no .yaml, .yml or .json files",
            folder.display()
        );
        return Err(Error::Usage(what));
    }
    Ok(files)
}

fn name_and_text(path: &Path, source: &mut dyn Read, output: &mut Output) -> Result<(String, String), Error> {
    let mut bytes = Vec::new();
    source
        .take(FILE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)
        .map_err(|source| input(path, source))?;
    let file = path.display().to_string();
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(Error::Usage(format!(
            "{file}:1: more than 16 MiB; split it into several files"
        )));
    }
    if is_guessed(&bytes) {
        output.note(&format!("{file} is not UTF-8 and is read as ISO-8859-1"));
    }
    Ok((file, decode_text(&bytes).into_owned()))
}
