//! Checks the prose of the lessons: links, cited sources and predictions.

use coracle_lessons::lesson::{Text, lesson_id, plain_text};
use coracle_lessons::symbol::Symbol;

use crate::lessons;

/// The URLs of all links in the text.
fn links(texts: &[Text]) -> Vec<&str> {
    let mut found = Vec::new();
    for text in texts {
        match text {
            Text::Link(url, _) => found.push(url.as_str()),
            Text::Element(_, children) => found.extend(links(children)),
            Text::Plain(_) | Text::Image(..) | Text::Buttons(_) => {}
        }
    }
    found
}

#[test]
fn lesson_links_resolve_and_every_step_cites_a_source() {
    let lessons = lessons();
    let mut targets = vec!["#compare".to_owned(), "#server".to_owned()];
    for (name, lesson) in &lessons {
        let name = lesson_id(name);
        targets.push(format!("#lesson={name}"));
        targets.extend(lesson.steps.iter().map(|step| format!("#lesson={name}&step={}", step.id)));
    }
    for (name, lesson) in &lessons {
        for link in links(&lesson.intro).iter().filter(|link| link.starts_with('#')) {
            assert!(targets.iter().any(|it| it == link), "{name} links to {link}");
        }
        // A lesson may take up to 10 minutes per incident or challenge, and 15 per exercise.
        let incidents = lesson
            .steps
            .iter()
            .filter(|step| step.task.incident.is_some() || step.task.challenge.is_some())
            .count();
        let exercises = lesson.steps.iter().filter(|step| step.task.exercise.is_some()).count();
        let most = 15.max(10 * incidents + 15 * exercises) as u32;
        assert!((8..=most).contains(&lesson.minutes), "{name} takes {} minutes", lesson.minutes);
        for step in &lesson.steps {
            let position = format!("{name}/{}", step.id);
            let has_source = links(&step.after).iter().any(|link| link.starts_with("https://"));
            assert!(has_source || !step.task.is_solvable(), "{position}");
            let all = links(&step.text).into_iter().chain(links(&step.after));
            for link in all.filter(|link| link.starts_with('#')) {
                assert!(targets.iter().any(|it| it == link), "{position} links to {link}");
            }
        }
    }
}

#[test]
fn every_prediction_has_a_short_explanation() {
    for (name, lesson) in lessons() {
        for step in &lesson.steps {
            let Some(prediction) = &step.task.predict else { continue };
            let length = plain_text(&prediction.why).chars().count();
            assert!((1..=80).contains(&length), "{name}/{}: {length} characters", step.id);
        }
    }
}

#[test]
fn right_choices_are_spread_across_positions() {
    let lessons = lessons();
    let steps = lessons.iter().flat_map(|(_, lesson)| &lesson.steps);
    let rights: Vec<usize> = steps.filter_map(|it| Some(it.task.predict.as_ref()?.right)).collect();
    for position in 0..4 {
        let count = rights.iter().filter(|right| **right == position).count();
        assert!(
            count * 100 <= rights.len() * 45,
            "choice {}: {count} of {}",
            position + 1,
            rights.len()
        );
    }
}

#[test]
fn the_source_files_that_the_figure_2_lesson_cites_exist() {
    let text = std::fs::read_to_string(format!("{}/24-figure-two.md", crate::LESSONS)).unwrap();
    let files: Vec<&str> = text.split('`').filter(|code| code.ends_with(".rs")).collect();
    assert!(files.len() > 10);
    for file in files {
        assert!(std::path::Path::new("../../core/src/raft").join(file).exists(), "{file}");
    }
}

#[test]
fn the_teachers_guide_lists_every_lesson() {
    let page = std::fs::read_to_string("../../docs/teaching.md").unwrap();
    let lessons = lessons();
    for (name, lesson) in &lessons {
        let link = format!("{} | `#lesson={}`", lesson.title, lesson_id(name));
        let row = format!("| {link} | {} | {} |", lesson.minutes, lesson.about);
        assert!(page.contains(&row), "docs/teaching.md needs the row\n{row}");
    }
    let rows = page.lines().filter(|line| line.contains("| `#lesson=") && !line.contains("&step="));
    assert_eq!(rows.count(), lessons.len(), "docs/teaching.md lists a lesson that does not exist");
}

#[test]
fn explanations_do_not_mention_hidden_symbols() {
    let hidden = [(Symbol::Terms, "the new term"), (Symbol::Terms, " in term ")];
    let hidden = hidden.into_iter().chain([(Symbol::Heartbeats, "heartbeat")]);
    for (name, lesson) in lessons() {
        for (index, step) in lesson.steps.iter().enumerate().filter(|(_, it)| it.task.is_solvable())
        {
            let Some(symbols) = lesson.symbols(index) else { continue };
            let result = plain_text(step.after.get(..1).unwrap_or_default());
            for (_, words) in hidden.clone().filter(|(symbol, _)| !symbols.contains(symbol)) {
                assert!(!result.contains(words), "{name}/{}: {words}", step.id);
            }
        }
    }
}

#[test]
fn raft_story_introduces_its_terms_in_order_from_term_1() {
    let (_, story) = lessons().into_iter().find(|(file, _)| lesson_id(file) == "raft").unwrap();
    let text: String = story.steps.iter().map(|step| plain_text(&step.text)).collect();
    let first_mention = |term| text.find(&format!("term {term}")).expect("the story names it");
    assert!([1, 2, 3, 4].map(first_mention).is_sorted(), "{text}");
}
