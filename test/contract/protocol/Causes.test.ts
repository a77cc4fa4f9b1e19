import { expect, it } from "@effect/vitest"
import { summarizeError } from "../../../src/contract/protocol/Causes.ts"

it.each([
  ["Error: \n  the second line\n    at run (a.js:1:1)", "Error: the second line"],
  ["Error:\n    at run (a.js:1:1)", "Error:"],
  ["Error: left\u202Eright", "Error: left right"],
  [`${"x".repeat(159)}😀`, `${"x".repeat(159)}...`]
])("summarizes %j", (text, summary) => expect(summarizeError(text)).toBe(summary))
