//! Generates `imsmanifest.xml`, the SCORM 1.2 list of lessons, which makes the site's directory a
//! package that learning platforms can import.

use std::fmt::Write;

use coracle_lessons::Lesson;

const MANIFEST_HEADER: &str = r#"<?xml version="1.0" encoding="UTF-8"?>
<manifest identifier="coracle" version="1"
  xmlns="http://www.imsproject.org/xsd/imscp_rootv1p1p2"
  xmlns:adlcp="http://www.adlnet.org/xsd/adlcp_rootv1p2">
  <metadata><schema>ADL SCORM</schema><schemaversion>1.2</schemaversion></metadata>
  <organizations default="course">
    <organization identifier="course">
      <title>etcd on a real cluster</title>
"#;
const MANIFEST_FOOTER: &str = r#"    </organization>
  </organizations>
  <resources>
    <resource identifier="lesson" type="webcontent" adlcp:scormtype="sco" href="scorm.html">
      <file href="scorm.html"/>
    </resource>
  </resources>
</manifest>
"#;

/// Renders the manifest for these lessons, each given with its ID. `www/scorm.js` displays them.
pub(crate) fn manifest(lessons: &[(String, Lesson)]) -> String {
    let mut text = MANIFEST_HEADER.to_owned();
    for (name, lesson) in lessons {
        let title = lesson.title.replace('&', "&amp;").replace('<', "&lt;");
        let _ = writeln!(
            text,
            r#"      <item identifier="{name}" identifierref="lesson" parameters="?lesson={name}">
        <title>{title}</title>
      </item>"#
        );
    }
    text + MANIFEST_FOOTER
}
