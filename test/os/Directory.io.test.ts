import { expect, it, onTestFinished } from "@effect/vitest"
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import * as Directory from "../../src/os/Directory.ts"
import * as Privileges from "../tools/Privileges.ts"

const source = new URL("../../src/os/Directory.ts", import.meta.url)
/** Only Linux allows names that are not UTF-8. */
const name = process.platform === "linux" ? "caf\\351" : "cafe"
const setUp = `inner=tree/unreadable/$(printf '${name}')
mkdir -p outside "$inner/read-only"; touch outside/file
ln outside/file "$inner/read-only/file"; ln -s "$PWD/outside" "$inner/link"
chmod 400 outside/file; chmod 555 outside "$inner/read-only"; chmod 0 "$inner" tree/unreadable tree`

it.each(["remove", "removeSync"])("%s deletes locked directories, and leaves the targets of links alone", (method) => {
  const cwd = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-locked-"))
  onTestFinished(() => Directory.remove(cwd))
  execFileSync("sh", ["-ec", setUp], { cwd })
  const script = `import("${source.href}").then((_) => Promise.all(["tree", "missing"].map(_.${method})))`
  const [command, ...args] = Privileges.drop([process.execPath, "-e", script])
  execFileSync(command, args, { cwd })
  expect(Fs.readdirSync(cwd)).toEqual(["outside"])
  const modeOf = (path: string): number => Fs.statSync(Path.join(cwd, path)).mode & 0o777
  expect(["outside", "outside/file"].map(modeOf)).toEqual([0o555, 0o400])
})
