import { assert, describe, it } from "@effect/vitest"
import * as Manifest from "../../../src/contract/Manifest.ts"
import * as StartupError from "../../../src/platform/deploy/StartupError.ts"

const bundle = `file:///data/n1/bundles/${"3d".repeat(32)}`
const loader =
  "    at ModuleJob.run (node:internal/modules/esm/module_job:569:25)\n    at start (/shoal/WorkerMain.ts:4:2)"
const verdict = (reason: string, detail: string) =>
  StartupError.of({ manifest: { limits: Manifest.defaults }, reason, detail, tookMs: 10_049 })

describe("StartupError", () => {
  it("extracts the message and source location", () => {
    const stack = `Error: ENOENT: no such file, open 'x'\n    at readFileSync (node:fs:620:20)\n` +
      `    at file:///home/ada/my%20app/hello.ts:3:29\n${loader}`
    assert.deepInclude(verdict("import-failed", stack), {
      error: "ENOENT: no such file, open 'x'",
      source: { file: "/home/ada/my app/hello.ts", line: 3, column: 29 }
    })
  })

  it("prefers the function's own code to the package in which it failed", () => {
    const stack = `TypeError: no url\nfor the database\n    at parse (/app/node_modules/pg/lib/parse.js:9:1)\n` +
      `    at async connect (/app/db.ts:12:5)\n    at new Pool (/app (1)/hello.ts:1:2)\n${loader}`
    assert.deepInclude(verdict("import-failed", stack), {
      error: "TypeError: no url\nfor the database",
      source: { file: "/app/db.ts", line: 12, column: 5 }
    })
    const only = `RangeError: x\n    at parse (/app/node_modules/pg/lib/parse.js:9:1)\n${loader}`
    assert.strictEqual(verdict("import-failed", only).source?.file, "/app/node_modules/pg/lib/parse.js")
  })

  it("reports the cause and location of a failed top-level await", () => {
    const stack = `TypeError: fetch failed\n    at node:internal/deps/undici/undici:14415:23\n` +
      `    at process.processTicksAndRejections (node:internal/process/task_queues:104:5)\n` +
      `    at async hello.ts:1:11 {\n  [cause]: Error: connect ECONNREFUSED 127.0.0.1:1\n` +
      `      at TCPConnectWrap.afterConnect (node:net:1:1) {\n    code: 'ECONNREFUSED'\n  }\n}`
    assert.deepInclude(verdict("import-failed", stack), {
      error: "TypeError: fetch failed: connect ECONNREFUSED 127.0.0.1:1",
      source: { file: "hello.ts", line: 1, column: 11 }
    })
  })

  it("omits locations outside the author's source", () => {
    assert.isUndefined(verdict("import-failed", `Error: x\n    at ${bundle}:3:29\n${loader}`).source)
    assert.isUndefined(verdict("import-failed", "thrown: a string").source)
  })

  it("explains failures that have no stack trace and suggests a fix", () => {
    assert.strictEqual(
      verdict("init-timeout", "hello did not load within 10000 ms").error,
      "it did not finish loading within 10 s"
    )
    assert.include(verdict("out-of-memory", "the heap reached its limit").error, "128 MiB")
    const none = verdict("no-handler", "it has no handler: it exports nothing. Export a default function.")
    assert.deepInclude(none, {
      error: "it has no handler: it exports nothing",
      remedy: "Export a default function."
    })
    assert.strictEqual(verdict("crashed", "it exited with code 3").error, "it exited with code 3 while loading")
  })
})
