//! The list of lessons for learning platforms: the file `imsmanifest.xml` of SCORM 1.2. With it,
//! the site's folder is a package that such a platform takes.

use std::fmt::Write;

use coracle_lessons::Lesson;

const HEAD: &str = r#"<?xml version="1.0" encoding="UTF-8"?>
<manifest identifier="coracle" version="1"
  xmlns="http://www.imsproject.org/xsd/imscp_rootv1p1p2"
  xmlns:adlcp="http://www.adlnet.org/xsd/adlcp_rootv1p2">
  <metadata><schema>ADL SCORM</schema><schemaversion>1.2</schemaversion></metadata>
  <organizations default="course">
    <organization identifier="course">
      <title>etcd on a real cluster</title>
"#;
const TAIL: &str = r#"    </organization>
  </organizations>
  <resources>
    <resource identifier="lesson" type="webcontent" adlcp:scormtype="sco" href="scorm.html">
      <file href="scorm.html"/>
    </resource>
  </resources>
</manifest>
"#;

/// The list of these lessons, each with its name in links. `www/scorm.js` shows them.
pub(crate) fn manifest(lessons: &[(String, Lesson)]) -> String {
    let mut text = HEAD.to_owned();
    for (name, lesson) in lessons {
        let title = lesson.title.replace('&', "&amp;").replace('<', "&lt;");
        let _ = writeln!(
            text,
            r#"      <item identifier="{name}" identifierref="lesson" parameters="?lesson={name}">
        <title>{title}</title>
      </item>"#
        );
    }
    text + TAIL
}
