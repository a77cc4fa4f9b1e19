import { assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as CallError from "../../src/gateway/dispatch/CallError.ts"

const root = Path.resolve(import.meta.dirname, "../..")
const read = (path: string): string => Fs.readFileSync(Path.join(root, path), "utf8")

/** The rows of a chapter, each with its cells. */
const rows = (chapter: string): ReadonlyArray<ReadonlyArray<string>> => {
  const text = read("docs/errors.md").split(/^## /m).find((part) => part.startsWith(chapter)) ?? ""
  return text.split("\n").filter((line) => line.startsWith("| `")).map((line) =>
    line.split("|").slice(1, -1).map((cell) => cell.trim().replaceAll("`", ""))
  )
}

const secondTry = (reason: CallError.Reason): string => {
  const retryable = (idempotent: boolean) => JSON.parse(CallError.body(reason, "", { idempotent })).retryable === true
  return retryable(false) ? "safe" : retryable(true) ? "idempotent" : "no"
}

describe("docs/errors.md", () => {
  it("has every error of a call as the code has it, and no other", () => {
    const expected = Object.keys(CallError.kinds).filter(CallError.isReason).map((reason) => {
      const { component, status } = CallError.kinds[reason]
      return [reason, String(status), component, secondTry(reason)]
    })
    const shown = rows("Calls").map(([reason, status, component, , again]) => [reason, status, component, again])
    assert.deepStrictEqual(shown, expected)
  })

  it("has every error of the administration that the code spells out, with its status and part", () => {
    const files = Fs.readdirSync(Path.join(root, "src/admin")).filter((name) => name.endsWith(".ts"))
    const source = files.map((name) => read(`src/admin/${name}`)).join("\n")
    const shown = rows("Administration")
    const written = source.matchAll(
      /status: (\d+),\s*component: "(\w+)",\s*reason: "([\w-]+)",\s*retryable: (true|false)/g
    )
    const expected = [...written].map(([, status, component, reason, again]) =>
      [reason, status, component, again === "true" ? "yes" : "no"].join(" ")
    )
    assert.isAbove(expected.length, 5)
    const known = shown.map(([reason, status, component, , again]) => [reason, status, component, again].join(" "))
    for (const one of expected) assert.include(known, one)
    const keys = /const keyStatus = \{(.*)\}/.exec(source)?.[1] ?? ""
    const statuses = [...keys.matchAll(/"?([\w-]+)"?: (\d+)/g)]
    assert.isAbove(statuses.length, 3)
    for (const [, reason, status] of statuses) {
      assert.isTrue(shown.some(([other, code]) => other === reason && code === status), reason)
    }
  })

  it("has every reason for which a handover is refused", () => {
    const source = read("src/cluster/ClusterError.ts")
    const literals = /"HandoverRefused", \{\s*reason: Schema\.Literals\(\[([^\]]*)\]/.exec(source)?.[1] ?? ""
    const reasons = [...literals.matchAll(/"([\w-]+)"/g)].map(([, reason]) => reason)
    assert.isAbove(reasons.length, 3)
    const shown = rows("Administration").filter(([, , component]) => component === "cluster").map(([reason]) => reason)
    assert.sameMembers(shown, reasons)
  })
})
