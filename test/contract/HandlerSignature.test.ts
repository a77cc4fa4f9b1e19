import { expect, it } from "@effect/vitest"
import * as HandlerSignature from "../../src/contract/HandlerSignature.ts"

it.each([
  [true, "(req, res) => res.status(200).end()"],
  [true, "(req, res) => { if (res.json === undefined) return; res.json(1) }"],
  [true, "(req, res) => { res.json ??= own; res.json(1); res.redirect('/') }"],
  [true, "(req, res) => { const { json } = res; res.json = (v) => json([v]); res.json(1) }"],
  [false, "(req, res) => res.end()"],
  [false, "(req, res) => { if (!res.json) res.json = own; res.json(1) }"],
  [false, "(req, res) => { res.send ??= own; res.send(1) }"]
])("says %s of whether a listener needs Vercel's helpers: %s", (expected, source) => {
  expect(HandlerSignature.usesVercelHelpers(source)).toBe(expected)
})
