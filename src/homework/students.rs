//! Decides which files belong to one student. Each person whom a platform names gets exactly one row, or a flag that
//! says why not.

use std::collections::BTreeMap;

use replab_data::text::{is_terminal_control_char, joined};
use unicode_normalization::UnicodeNormalization as _;

use crate::submitter::{Submitter, is_placeholder_name, is_zip};
use crate::{FlagKind, GradedFile, SkippedFile, Student, UngradedUpload};

const IN_TWO_FOLDERS: &str =
    "another folder has this name too. If both belong to the same student, put the files into one folder";
const FROM_TWO_ACCOUNTS: &str = "this name has handed in the lesson from two computers or accounts. If both belong to \
                                 the same student, remove the files of the attempt that shouldn't count";

/// Keeps students of one name apart: the platform's ID or an account, and a typed name, a folder or a file.
type StudentKey = [String; 2];

/// A file whose path names a student.
#[derive(Clone, Copy)]
struct Upload<'a> {
    file: &'a GradedFile,
    submitter: &'a Submitter,
}

/// The students of these files, still without points. Their hand-ins keep their order.
pub(super) fn collect(mut files: Vec<GradedFile>, skipped: &[SkippedFile], enrolled: &[String]) -> Vec<Student> {
    flag_same_names(&mut files);
    files.extend(uploads_without_hand_in(&files, skipped));

    let mut by_name: BTreeMap<String, Vec<GradedFile>> = BTreeMap::new();
    for file in files {
        let name = file
            .submitter
            .as_ref()
            .map_or(&file.student, |submitter| &submitter.name);
        by_name.entry(comparable_name(name)).or_default().push(file);
    }

    let mut students: Vec<Student> = by_name.into_values().flat_map(students_of_one_name).collect();
    for login in enrolled {
        if !students
            .iter()
            .any(|student| student.platform_id.as_ref() == Some(login))
        {
            students.push(Student {
                name: login.clone(),
                platform_name: Some(login.clone()),
                platform_id: Some(login.clone()),
                ..Student::default()
            });
        }
    }
    students.sort_by_cached_key(|student| comparable_name(student.platform_name.as_ref().unwrap_or(&student.name)));
    students
}

fn students_of_one_name(files: Vec<GradedFile>) -> Vec<Student> {
    let uploads: Vec<Upload> = files.iter().filter_map(Upload::of).collect();
    let people = join_assignments(&uploads);

    let mut students: BTreeMap<StudentKey, Student> = BTreeMap::new();
    for original in &files {
        let mut file = original.clone();
        let key = match Upload::of(original) {
            None if file.has_flag(FlagKind::NoName) => [String::new(), file.result.file.clone()],
            None if file.has_flag(FlagKind::SameName) => {
                [file.account.clone().unwrap_or_default(), folder_of(&file).to_owned()]
            }
            None => StudentKey::default(),
            Some(upload) if upload.submitter.is_certain() => {
                let person = people
                    .iter()
                    .find(|person| person.has_id_of(upload))
                    .expect("each ID has a person");
                if people.iter().any(|other| !other.shares_assignment_with(person)) {
                    let why = "another assignment has this name too, but the typed names don't show that it is the same \
                               student, so the points are not added up";
                    file.add_flag(FlagKind::SameName, why);
                }
                [person.first().submitter.id.clone(), String::new()]
            }
            Some(upload) => {
                if uploads.iter().any(|other| upload.has_other_typed_name(*other)) {
                    let why = "this student's files have different names after --name, and each name has its own row";
                    file.add_flag(FlagKind::SeveralNames, why);
                }
                [upload.submitter.id.clone(), comparable_name(&file.student)]
            }
        };

        let student = students.entry(key).or_insert_with(|| new_student(&file));
        if file.has_flag(FlagKind::NoHandIn) {
            student.ungraded.push(UngradedUpload {
                file: file.result.file,
                flags: file.result.flags,
            });
        } else {
            student.hand_ins.push(file.result);
        }
    }
    students.into_values().collect()
}

fn new_student(file: &GradedFile) -> Student {
    let submitter = file.submitter.as_ref();
    Student {
        name: file.student.clone(),
        platform_name: submitter.map(|submitter| submitter.name.clone()),
        platform_id: submitter.map(|submitter| submitter.id.clone()),
        has_canvas_id: submitter.is_some_and(Submitter::has_canvas_id),
        ..Student::default()
    }
}

/// The uploads of one person; never empty.
struct Person<'a>(Vec<Upload<'a>>);

impl<'a> Person<'a> {
    fn first(&self) -> Upload<'a> {
        self.0[0]
    }

    fn has_id_of(&self, upload: Upload) -> bool {
        self.0.iter().any(|own| own.submitter.id == upload.submitter.id)
    }

    /// Nobody has two IDs in one assignment, so this shows that they are two people.
    fn shares_assignment_with(&self, other: &Self) -> bool {
        self.0
            .iter()
            .any(|own| other.0.iter().any(|theirs| own.is_in_same_assignment(*theirs)))
    }
}

/// Moodle gives a student a new ID in each assignment. Of uploads with one name on the platform, this joins the IDs that
/// have the same typed name too, unless one assignment has two of them.
fn join_assignments<'a>(uploads: &[Upload<'a>]) -> Vec<Person<'a>> {
    let mut ids: Vec<Person> = Vec::new();
    for upload in uploads.iter().filter(|upload| upload.submitter.is_certain()) {
        match ids.iter_mut().find(|person| person.has_id_of(*upload)) {
            Some(person) => person.0.push(*upload),
            None => ids.push(Person(vec![*upload])),
        }
    }

    let mut by_typed_name: BTreeMap<String, Vec<Person>> = BTreeMap::new();
    let mut nameless = Vec::new();
    for id in ids {
        let file = id.first().file;
        if file.has_flag(FlagKind::NoHandIn) || is_placeholder_name(&file.student) {
            nameless.push(id);
        } else {
            by_typed_name
                .entry(comparable_name(&file.student))
                .or_default()
                .push(id);
        }
    }

    let mut people: Vec<Person> = by_typed_name.into_values().flat_map(join_unless_ambiguous).collect();
    // An upload without a typed name can only be attributed if the platform's name is unique.
    let is_name_unique = people.len() == 1;
    people.extend(nameless);
    if is_name_unique {
        join_unless_ambiguous(people)
    } else {
        people
    }
}

fn join_unless_ambiguous(people: Vec<Person>) -> Vec<Person> {
    for (at, one) in people.iter().enumerate() {
        if people[..at].iter().any(|other| one.shares_assignment_with(other)) {
            return people;
        }
    }
    vec![Person(people.into_iter().flat_map(|person| person.0).collect())]
}

impl<'a> Upload<'a> {
    fn of(file: &'a GradedFile) -> Option<Self> {
        let submitter = file.submitter.as_ref()?;
        Some(Self { file, submitter })
    }

    fn assigned_lesson(self) -> Option<&'a str> {
        if self.file.has_flag(FlagKind::UnassignedLesson) {
            return None;
        }
        self.file.result.lesson.as_deref()
    }

    /// None if one of the two has no assigned lesson.
    fn has_same_lesson(self, other: Self) -> Option<bool> {
        Some(self.assigned_lesson()? == other.assigned_lesson()?)
    }

    /// A zip file is one assignment. Several may be unpacked into one folder, where only their lessons differ.
    fn is_in_same_assignment(self, other: Self) -> bool {
        let export = &self.submitter.export;
        *export == other.submitter.export && (is_zip(export) || self.has_same_lesson(other) != Some(false))
    }

    /// Canvas never repeats a file's number, so files with the same one were named by students, unless they are in one
    /// zip file.
    fn has_other_typed_name(self, other: Self) -> bool {
        let is_in_uploaded_zip = folder_of(self.file) != self.submitter.export;
        self.submitter.id == other.submitter.id
            && (self.submitter.file_id != other.submitter.file_id || is_in_uploaded_zip)
            && comparable_name(&self.file.student) != comparable_name(&other.file.student)
    }
}

/// The skipped files of the students who have no hand-in in that assignment.
fn uploads_without_hand_in(files: &[GradedFile], skipped: &[SkippedFile]) -> Vec<GradedFile> {
    let uploads: Vec<Upload> = files.iter().filter_map(Upload::of).collect();
    let uses_canvas = uploads.iter().any(|upload| !upload.submitter.is_certain());

    let mut found = Vec::new();
    for file in skipped {
        let Some(submitter) = Submitter::from_path(&file.file) else {
            continue;
        };
        // Unless the hand-ins come from Canvas, a name such as `scan_2026_0412_a.png` is a coincidence.
        if !submitter.is_certain() && !uses_canvas {
            continue;
        }

        let theirs: Vec<&Upload> = uploads
            .iter()
            .filter(|upload| upload.submitter.id == submitter.id && upload.submitter.name == submitter.name)
            .collect();
        if theirs.iter().all(|upload| upload.submitter.export != submitter.export) {
            let typed = theirs.first().map_or(&submitter.name, |upload| &upload.file.student);
            found.push(GradedFile::without_hand_in(file, typed.clone(), submitter));
        }
    }
    found
}

fn folder_of(file: &GradedFile) -> &str {
    file.result.file.rsplit_once('/').map_or("", |(folder, _)| folder)
}

/// A name in lower case, with single spaces, and decomposed, so that Émile sorts with E.
pub(super) fn comparable_name(name: &str) -> String {
    let visible = name.replace(|c: char| is_terminal_control_char(c) && !c.is_whitespace(), "");
    joined(visible.split_whitespace(), " ").to_lowercase().nfd().collect()
}

/// Flags the files of a name that has hand-ins for one lesson in two folders, or from two accounts. They may be from
/// two people, since many platforms give each student a folder.
fn flag_same_names(files: &mut [GradedFile]) {
    let has_only_typed_name = |file: &GradedFile| file.submitter.is_none() && !is_placeholder_name(&file.student);
    let mut first_folders = BTreeMap::new();
    let mut first_accounts = BTreeMap::new();
    let mut ambiguous = BTreeMap::new();
    for file in files.iter().filter(|file| has_only_typed_name(file)) {
        let name = comparable_name(&file.student);
        let key = (name.clone(), &file.result.lesson);
        if *first_folders.entry(key.clone()).or_insert(folder_of(file)) != folder_of(file) {
            ambiguous.entry(name.clone()).or_insert(IN_TWO_FOLDERS);
        }
        if let Some(account) = &file.account
            && *first_accounts.entry(key).or_insert(account) != account
        {
            ambiguous.insert(name, FROM_TWO_ACCOUNTS);
        }
    }

    for file in files.iter_mut().filter(|file| has_only_typed_name(file)) {
        if let Some(why) = ambiguous.get(&comparable_name(&file.student)) {
            file.add_flag(FlagKind::SameName, *why);
        }
    }
}
