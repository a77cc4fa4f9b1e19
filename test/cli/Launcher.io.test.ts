/** Tests the launcher in a clone, a built package and a package installed from git. */
import { assert, describe, it } from "@effect/vitest"
import { spawnSync } from "node:child_process"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"

const launcher = Path.resolve(import.meta.dirname, "../../src/cli/shoal.js")

/** Runs the launcher in a temporary file tree, optionally faking the Node version. */
const runAmong = (
  files: Readonly<Record<string, string>>,
  place: string,
  version: string = process.versions.node
): { readonly status: number | null; readonly stdout: string; readonly stderr: string } => {
  const folder = Fs.realpathSync(Fs.mkdtempSync(Path.join(tmpdir(), "shoal-launcher-")))
  try {
    const disguise =
      `Object.defineProperty(process, "versions", { value: { ...process.versions, node: "${version}" } })`
    for (
      const [name, text] of Object.entries({
        "package.json": `{ "type": "module" }`,
        "disguise.cjs": disguise,
        ...files
      })
    ) {
      Fs.mkdirSync(Path.dirname(Path.join(folder, name)), { recursive: true })
      Fs.writeFileSync(Path.join(folder, name), text)
    }
    Fs.mkdirSync(Path.dirname(Path.join(folder, place)), { recursive: true })
    Fs.copyFileSync(launcher, Path.join(folder, place))
    const args = ["--require", Path.join(folder, "disguise.cjs"), Path.join(folder, place)]
    return spawnSync(process.execPath, args, { encoding: "utf8" })
  } finally {
    Fs.rmSync(folder, { recursive: true })
  }
}

const says = (text: string): string => `console.log("${text}")`

describe("the command's launcher", () => {
  it("loads the sources in a clone, and built code in both package layouts", () => {
    assert.strictEqual(runAmong({ "src/cli/main.ts": says("sources") }, "src/cli/shoal.js").stdout, "sources\n")
    assert.strictEqual(runAmong({ "cli/main.js": says("package") }, "cli/shoal.js").stdout, "package\n")
    assert.strictEqual(runAmong({ "dist/cli/main.js": says("git") }, "src/cli/shoal.js").stdout, "git\n")
    const both = { "src/cli/main.ts": says("sources"), "dist/cli/main.js": says("an old build") }
    assert.strictEqual(runAmong(both, "src/cli/shoal.js").stdout, "sources\n")
  })

  it("explains how to replace an outdated Node, with or without a clone", () => {
    const clone = runAmong({ "src/cli/main.ts": says("sources") }, "src/cli/shoal.js", "24.11.0")
    assert.strictEqual(clone.status, 1)
    assert.match(
      clone.stderr,
      /^shoal: Node 24\.11\.0 is too old: 26 or newer is needed; install one from https:\/\/nodejs\.org\n$/
    )
    const installed = runAmong({ "cli/main.js": says("package") }, "cli/shoal.js", "25.9.0")
    assert.strictEqual(installed.status, 1)
    assert.match(installed.stderr, /^shoal: Node 25\.9\.0 is too old.*install one from https:\/\/nodejs\.org.*\n$/)
    assert.strictEqual(runAmong({ "cli/main.js": says("package") }, "cli/shoal.js", "26.0.0").status, 0)
  })

  it("points to WSL when a node is started on Windows", () => {
    const onWindows = (command: string) =>
      runAmong({
        "cli/main.js": says("started"),
        "disguise.cjs":
          `Object.defineProperty(process, "platform", { value: "win32" }); process.argv.push("${command}")`
      }, "cli/shoal.js")
    const { status, stderr } = onWindows("up")
    assert.strictEqual(status, 1)
    assert.match(stderr, /^shoal: .*WSL.*\n$/)
    assert.strictEqual(onWindows("status").stdout, "started\n")
  })

  it("explains a missing dependency and an unbuilt git install", () => {
    const missing = runAmong({ "src/cli/main.ts": `import "effect/Effect"` }, "src/cli/shoal.js")
    assert.strictEqual(missing.status, 1)
    assert.match(missing.stderr, /^shoal: the package effect is missing; run `npm ci` in \/.*\n$/)
    const unbuilt = runAmong({ "node_modules/shoal/src/cli/main.ts": "" }, "node_modules/shoal/src/cli/shoal.js")
    assert.strictEqual(unbuilt.status, 1)
    assert.match(unbuilt.stderr, /^shoal: this copy was not built.*without --ignore-scripts.*\n$/)
  })
})
