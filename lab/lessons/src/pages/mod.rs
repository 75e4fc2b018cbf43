//! Generates the static pages of the questions, their index, and the sitemap.
//!
//! | module | holds |
//! |---|---|
//! | [`question`], [`index`] | the page of one question; the list of all |
//! | [`still`], [`ring`] | the still image of the decisive step; its nodes and links |
//! | [`html`] | escaping, templates and formatted text |

mod html;
mod index;
mod question;
mod ring;
mod still;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use coracle_lessons::lesson::{Entry, lesson_id, plain_text};
use coracle_lessons::question::Question;
use coracle_lessons::question::still::Still;
use coracle_lessons::read;

use self::html::{escape, fill_template};

/// The directory of the pages in the site.
const DIRECTORY: &str = "questions";
const INDEX_PAGE: &str = "index";

struct Page {
    /// The base name of the page's files in the site.
    name: String,
    question: Question,
    still: Still,
}

struct Site {
    pages: Vec<Page>,
    course: Vec<Entry>,
    /// The site's public URL without a trailing slash, if known.
    url: Option<String>,
}

/// Generates the pages for the questions in `from`, and writes them under `to`. `course` is the
/// path of the lesson index.
pub(crate) fn write(
    from: &Path,
    course: &Path,
    to: &Path,
    url: Option<&str>,
) -> Result<(), String> {
    let course = serde_json::from_str(&load(course)?).map_err(|error| error.to_string())?;
    let files = crate::build::sorted_entries(&from.join("en"))?;
    let pages = files.iter().map(|file| load_page(file, from)).collect::<Result<_, _>>()?;
    let site = Site { pages, course, url: url.map(|url| url.trim_end_matches('/').to_owned()) };
    let directory = to.join(DIRECTORY);
    let failed = |error: std::io::Error| format!("{}: {error}", directory.display());
    let save = |name: String, text: String| fs::write(directory.join(name), text).map_err(failed);
    fs::create_dir_all(&directory).map_err(failed)?;
    for page in &site.pages {
        save(format!("{}.html", page.name), question::render_page(&site, page)?)?;
        save(format!("{}.json", page.name), read::json(&page.question.story))?;
    }
    save(format!("{INDEX_PAGE}.html"), index::render_page(&site))?;
    let texts = site.pages.iter().map(|page| (&page.name, full_text(&page.question)));
    save("texts.json".to_owned(), read::json(&texts.collect::<BTreeMap<_, _>>()))?;
    site.sitemap().map_or(Ok(()), |map| fs::write(to.join("sitemap.xml"), map).map_err(failed))
}

fn load(file: &Path) -> Result<String, String> {
    fs::read_to_string(file).map_err(|error| format!("{}: {error}", file.display()))
}

fn load_page(file: &Path, from: &Path) -> Result<Page, String> {
    let name = lesson_id(&file.file_stem().unwrap_or_default().to_string_lossy()).to_owned();
    let question = read::question(&load(file)?).map_err(|problems| {
        problems.iter().map(|it| format!("{}:{it}\n", file.display())).collect::<String>()
    })?;
    let still = load(&from.join(format!("stills/{name}.json")))
        .and_then(|text| serde_json::from_str(&text).map_err(|error| error.to_string()))
        .map_err(|error| {
            format!("{error}: run `CORACLE_BLESS=1 cargo xtask test unit --only questions`")
        })?;
    Ok(Page { name, question, still })
}

/// The body text that the index's filter searches, in addition to titles, answers and keywords.
fn full_text(question: &Question) -> String {
    let sections = question.sections.iter().flat_map(|section| &section.text);
    let blocks = question.lead_paragraph.iter().chain(sections);
    blocks.map(|block| plain_text(std::slice::from_ref(block)) + " ").collect()
}

/// The per-page values of the HTML document template.
struct PageMetadata<'a> {
    name: &'a str,
    title: &'a str,
    description: &'a str,
    /// The base name of the page's script and style sheet.
    asset_name: &'a str,
}

impl Site {
    fn page_url(&self, name: &str) -> Option<String> {
        Some(escape(&format!("{}/{DIRECTORY}/{name}.html", self.url.as_ref()?)))
    }

    fn render_document(&self, head: &PageMetadata<'_>, main: &str) -> String {
        let canonical = self.page_url(head.name).map(|url| {
            format!(
                r#"<link rel="canonical" href="{url}"><meta property="og:url" content="{url}">"#
            )
        });
        let values = [
            ("title", &*escape(head.title)),
            ("description", &escape(head.description)),
            ("canonical", &canonical.unwrap_or_default()),
            ("kind", head.asset_name),
            ("current", if head.name == INDEX_PAGE { "page" } else { "true" }),
            ("main", main),
        ];
        fill_template(include_str!("document.html"), &values)
    }

    /// Renders the sitemap. Returns `None` if the site's URL is unknown, because a sitemap needs
    /// absolute URLs.
    fn sitemap(&self) -> Option<String> {
        let front = format!("{}/", escape(self.url.as_ref()?));
        let names = [INDEX_PAGE].into_iter().chain(self.pages.iter().map(|page| &*page.name));
        let addresses = [front].into_iter().chain(names.filter_map(|name| self.page_url(name)));
        let urls: String = addresses.map(|it| format!("<url><loc>{it}</loc></url>\n")).collect();
        Some(format!(
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n\
             <urlset xmlns=\"http://www.sitemaps.org/schemas/sitemap/0.9\">\n{urls}</urlset>\n"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn site(url: Option<&str>) -> Site {
        let from = Path::new("../../www/questions");
        let pages = vec![load_page(&from.join("en/13-split-brain.md"), from).unwrap()];
        Site { pages, course: Vec::new(), url: url.map(str::to_owned) }
    }

    #[test]
    fn absolute_urls_require_the_site_url() {
        let (public, private) = (site(Some("https://example.org/a&b")), site(None));
        let sitemap = public.sitemap().unwrap();
        for path in ["", "questions/index.html", "questions/split-brain.html"] {
            assert!(sitemap.contains(&format!("<loc>https://example.org/a&amp;b/{path}</loc>")));
        }
        assert!(sitemap.starts_with("<?xml ") && sitemap.ends_with("</url>\n</urlset>\n"));
        assert!(sitemap.contains(r#"xmlns="http://www.sitemaps.org/schemas/sitemap/0.9""#));
        for attribute in [r#"rel="canonical" href"#, r#"property="og:url" content"#] {
            let url = "https://example.org/a&amp;b/questions/index.html";
            assert!(index::render_page(&public).contains(&format!(r#"{attribute}="{url}""#)));
        }
        assert_eq!(private.sitemap(), None);
        assert!(!index::render_page(&private).contains("og:url"));
        assert!(!index::render_page(&private).contains("canonical"));
    }

    #[test]
    fn partition_image_shows_both_sides_and_the_lost_write() {
        let site = site(None);
        let html = still::draw(&site.pages[0].still, &site.pages[0].question);
        for (part, count) in [
            (">x = 1<", 2),
            (">x = 3<", 3),
            (r#"class="group""#, 2),
            (r#"class="across""#, 1),
            (r#"class="has""#, 2 + 3),
            (r#"class="flag""#, 1),
            ("can no longer <br>be committed", 2),
        ] {
            assert_eq!(html.matches(part).count(), count, "{part}");
        }
    }

    #[test]
    fn a_link_to_an_unknown_lesson_fails_the_build() {
        let site = site(None);
        let error = question::render_page(&site, &site.pages[0]).unwrap_err();
        assert_eq!(error, "split-brain: there is no lesson raft");
    }
}
