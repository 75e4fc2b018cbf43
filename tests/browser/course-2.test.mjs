// Checks every step of the even-numbered lessons (`course.mjs`).
import { test } from "node:test";
import { checkCourse } from "./course.mjs";

test("every step is legible and shows what it mentions, and a sample is solved by keyboard", (t) =>
  checkCourse(t, 2));
