import { expect, it } from "@effect/vitest"
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import * as Changes from "./Changes.ts"
import type { Task } from "./Task.ts"

const files = {
  "package.json": `{ "exports": { ".": "./src/Pure.ts" } }`,
  "src/Pool.ts": `import type { A } from "./Types.ts"\nnew URL("./HostMain.ts", import.meta.url)`,
  "src/HostMain.ts": `await import("./Lazy.ts")`,
  "src/Lazy.ts": "",
  "src/Pure.ts": "",
  "src/Types.ts": "",
  "test/tools/Command.ts": "",
  "test/ChildMain.ts": `import "shoal"`,
  "test/pool.test.ts": `import "../src/Pool.ts"`,
  "test/child.test.ts": `spawn(Path.join(import.meta.dirname, "ChildMain.ts"))`,
  "test/cli.test.ts": `import "./tools/Command.ts"`,
  "test/system/manual.test.ts": `import "../tools/Command.ts"\nread("README.md")`
}

const checkout = () => {
  const root = Fs.mkdtempSync(Path.join(Os.tmpdir(), "checkout-"))
  for (const [file, text] of Object.entries(files)) {
    Fs.mkdirSync(Path.join(root, file, ".."), { recursive: true })
    Fs.writeFileSync(Path.join(root, file), text)
  }
  return root
}

const tasks = Object.keys(files).filter((file) => file.endsWith(".test.ts"))
  .map((file) => ({ id: Path.basename(file, ".test.ts"), file }) as Task)

it.each([
  ["src/Lazy.ts", "pool cli"],
  ["src/Pure.ts", "child cli"],
  ["src/Types.ts", "cli"],
  ["test/ChildMain.ts", "child"],
  ["test/system/manual.test.ts", "manual"],
  ["docs/page.md", "manual"],
  ["test/bench/Start.ts", ""],
  ["package-lock.json", "pool child cli manual"],
  ["test/fixtures/handler.ts", "pool child cli manual"],
  ["test/tools/Command.ts", "pool child cli manual"]
])("a change to %s selects: %s", (file, expected) => {
  expect(Changes.impactOf(checkout(), [file], tasks).tasks.map(({ id }) => id).join(" ")).toBe(expected)
})

it("compares working trees, including uncommitted and renamed files", () => {
  const root = checkout()
  const git = (args: string) => execFileSync("git", args.split(" "), { cwd: root, encoding: "utf8" })
  git("init --quiet")
  git("-c user.name=a -c user.email=a@example.com commit --quiet --no-gpg-sign --allow-empty -m Start")
  const base = Changes.snapshot(root)
  expect(Changes.since(root, base)).toEqual([])

  Fs.renameSync(Path.join(root, "src/Pool.ts"), Path.join(root, "src/Pöol 2.ts"))
  expect(Changes.since(root, base)).toEqual(["src/Pool.ts", "src/Pöol 2.ts"])
  expect(Changes.since(root, "no-such-commit")).toBeUndefined()
  expect(git("ls-files")).toBe("")
})
