import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Bundler from "../../src/bundler/Bundler.ts"
import * as Project from "./Project.ts"

it.live("deploys bytecode that Python uses on the node, unless it is stale", () =>
  Effect.gen(function*() {
    const folder = yield* Project.of({})
    execFileSync("python3", ["-m", "venv", "--without-pip", ".venv"], { cwd: folder })
    const [packages = ""] = Fs.globSync(".venv/lib/*/site-packages", { cwd: folder })
    const site = Path.join(folder, packages)
    Project.write(site, { "current.py": "value = 1", "edited.py": "value = 1" })
    execFileSync("python3", ["-m", "compileall", "-q", site])
    Project.write(site, { "edited.py": "value = 22" })

    const node = yield* Project.of(Project.filesOf(yield* Bundler.bundle(folder, { command: "python app.py" })))
    // The new value shows whether Python reads the source or the bytecode.
    Project.write(Path.join(node, packages), { "current.py": "value = 333" })
    const script = "import current, edited; print(current.value, edited.value)"
    assert.strictEqual(String(execFileSync("sh", [".venv/bin/python", "-c", script], { cwd: node })), "1 22\n")
  }).pipe(Effect.scoped))
