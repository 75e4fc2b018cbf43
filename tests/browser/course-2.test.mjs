// Checks every step of the even-numbered lessons (`course.mjs`).
import { test } from "node:test";
import { checkCourse } from "./course.mjs";

test("steps are legible and show what they mention, and a sample is solved by keyboard", (t) =>
  checkCourse(t, 2));
