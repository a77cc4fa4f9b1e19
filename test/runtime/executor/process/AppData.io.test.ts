import { afterAll, describe, expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import { DatabaseSync } from "node:sqlite"
import { setTimeout as sleep } from "node:timers/promises"
import * as Launch from "../../../../src/contract/Launch.ts"
import * as Volume from "../../../../src/contract/protocol/Volume.ts"
import { AppData } from "../../../../src/runtime/executor/process/AppData.ts"
import * as AppDirectory from "../../../../src/runtime/executor/process/AppDirectory.ts"
import * as Project from "../../../bundler/Project.ts"

const folders: Array<string> = []
const makeFolder = (parent = tmpdir()): string => {
  const folder = Fs.realpathSync(Fs.mkdtempSync(Path.join(parent, "shoal-data-")))
  folders.push(folder)
  return folder
}
afterAll(() => folders.forEach((folder) => Fs.rmSync(folder, { recursive: true, force: true })))

const makeVolume = (paths: ReadonlyArray<string>, parent?: string): Volume.Mount => {
  const root = Path.join(makeFolder(parent), "volume")
  for (const path of paths) Fs.mkdirSync(Path.join(root, Volume.directoryOf(path)), { recursive: true })
  return { root, paths }
}

/** Stands in for an instance, whose copy of the app starts empty, as the upper layer of an overlay does. */
const start = (volume?: Volume.Mount, deployed: Record<string, string> = {}) => {
  const [root, source, warnings] = [makeFolder(), makeFolder(), new Array<string>()]
  Project.write(root, { [Launch.fileName]: "{}" })
  Project.write(source, deployed)
  const sandbox = { temporary: Path.join(root, ".shoal-home"), link: () => {} }
  const data = new AppData({ root, source, volume, sandbox, warn: (text) => warnings.push(text) })
  const at = (path: string): string => Path.join(root, path)
  /** Sets the time, because a file system's clock lags by a few milliseconds. */
  const write = (path: string, text = "data"): void => {
    Project.write(root, { [path]: text })
    const later = Fs.statSync(at(path)).mtimeMs / 1000 + 1
    Fs.utimesSync(at(path), later, later)
  }
  const replace = (path: string, text: string): void => {
    write(`${path}.new`, text)
    Fs.renameSync(at(`${path}.new`), at(path))
  }
  return { data, warnings, at, write, replace, read: (path: string) => Fs.readFileSync(at(path), "utf8") }
}

const disks = [tmpdir(), ...Fs.existsSync("/dev/shm") ? ["/dev/shm"] : []]

describe.each(disks)("a file in a volume under %s", (disk) => {
  it("survives renames and later appends, even if the instance never stops cleanly", async () => {
    const volume = makeVolume(["src/db.json"], disk)
    const [first, second] = [start(volume), start(volume)]
    first.write("src/db.json", "in place")
    expect(second.read("src/db.json")).toBe("in place")
    for (let round = 0; round < 50; round++) first.replace("src/db.json", `save ${round}`)
    await expect.poll(() => second.read("src/db.json")).toBe("save 49")
    Fs.appendFileSync(first.at("src/db.json"), " and more")
    await expect.poll(() => second.read("src/db.json")).toBe("save 49 and more")
    first.replace("src/db.json", "at exit")
    expect([await first.data.close(), await second.data.close(), first.warnings]).toEqual([[], [], []])
    expect(second.read("src/db.json")).toBe("at exit")
  })

  it("is not overwritten by an idle process, and reports a conflicting save", async () => {
    const volume = makeVolume(["db.json"], disk)
    const [first, second, third, reader] = [start(volume), start(volume), start(volume), start(volume)]
    reader.write("db.json", "seed")
    for (const [app, text] of [[first, "first"], [second, "second"], [third, "third"]] as const) {
      app.replace("db.json", text)
      await expect.poll(() => reader.read("db.json")).toBe(text)
    }
    await first.data.close()
    expect(reader.read("db.json")).toBe("third")
    second.replace("db.json", "second again")
    await Promise.all([second, third, reader].map(({ data }) => data.close()))
    expect(second.warnings).toEqual([expect.stringContaining("overwrote db.json")])
  })
})

it("keeps SQLite's log in the volume, and reports a database that replaces the link", async () => {
  const volume = makeVolume(["app.db"])
  const [app, reader] = [start(volume), start(volume)]
  using database = new DatabaseSync(app.at("app.db"))
  database.exec("pragma journal_mode = wal; create table rows (id); insert into rows values (1)")
  expect(Fs.readdirSync(Path.join(volume.root, "app.db"))).toContain("app.db-wal")
  Fs.rmSync(app.at("app.db"))
  app.write("app.db", Volume.sqliteSignature)
  expect(await app.data.close()).toEqual(["app.db"])
  expect(app.warnings).toEqual([expect.stringContaining("cannot save app.db")])
  using kept = new DatabaseSync(reader.at("app.db"))
  expect(kept.prepare("select id from rows").all()).toHaveLength(1)
  await reader.data.close()
})

it("keeps the old content of a file that is rotated, and says that a deleted one remains", async () => {
  const volume = makeVolume(["file:events"])
  const [app, next] = [start(volume), start(volume)]
  app.write("events", "old")
  Fs.renameSync(app.at("events"), app.at("events.1"))
  app.write("events", "new")
  await app.data.close()
  const stored = Path.join(volume.root, "file:events/events")
  expect([next.read("events"), Fs.readFileSync(`${stored}.previous`, "utf8")]).toEqual(["new", "old"])
  Fs.rmSync(next.at("events"))
  await next.data.close()
  expect([...app.warnings, ...next.warnings].join()).toMatch(/renamed events.*deleted events/)
})

it("does not save a file through a link that the app has put in its volume", async () => {
  const [volume, outside] = [makeVolume(["db.json"]), makeFolder()]
  const app = start(volume)
  Fs.rmdirSync(Path.join(volume.root, "db.json"))
  Fs.symlinkSync(outside, Path.join(volume.root, "db.json"))
  app.replace("db.json", "saved")
  expect([await app.data.close(), Fs.readdirSync(outside)]).toEqual([["db.json"], []])
})

describe("data outside a volume", () => {
  it.each([
    ["db.json", "db.json"],
    ["app.db-wal", "app.db"],
    ["todos.json", "todos.json"],
    ["_notes/abc", "_notes/"],
    ["var/db/todos.db", "var/db/"],
    ["public/uploads/2026/a.png", "public/uploads/"],
    ["src/db.json", "src/db.json"],
    ["db/app.db", "db/app.db"],
    [".state/cms.sqlite", ".state/"],
    ["var/.state/db/cms.db-wal", "var/.state/db/"],
    [".app.db", ".app.db"],
    ["docs/server.log.pdf", "docs/"],
    ["tmp/db.sqlite3", "tmp/"],
    [".shoal-home/shop/app.db", "~/shop/"],
    [".workflow-data/runs/1.json", ".workflow-data/"],
    [".shoal-home/.notes/.index/notes.db", "~/.notes/"],
    [".shoal-home/.notes/notes.db", "~/.notes/"],
    [".shoal-home/.local/share/notes/a", "~/.local/share/notes/"]
  ])("is found while the app runs: %s", async (file, path) => {
    const { data, write } = start(undefined, {
      "src/routes/index.js": "",
      "public/app.js": "",
      "db/migrations/1.up": ""
    })
    const unsaved = data.awaitUnsaved()
    write(file)
    expect([await unsaved, await data.close()]).toEqual([[path], [path]])
  })

  it("does not include logs, caches or what a start script built", async () => {
    const { at, data, write } = start()
    await sleep(20)
    Project.write(at("dist"), { "manifest.json": "{}" })
    await sleep(20)
    const unsaved = data.awaitUnsaved()
    for (const file of [
      "error.log",
      "app.log.1",
      "server.pid",
      "tmp/a.txt",
      ".shoal-home/a.txt",
      ".shoal-home/.cache/a.db"
    ]) write(file)
    for (const file of [".next/a.html", ".next/static/media/a.png", ".mypy_cache/cache.db"]) write(file)
    expect([await data.close(), await unsaved]).toEqual([[], []])
  })

  it("is not looked for behind a symlink", async () => {
    const { at, data } = start()
    const outside = makeFolder()
    Project.write(outside, { "inner/app.db": "data" })
    Fs.symlinkSync(outside, at("link"))
    expect(await AppDirectory.pin(at("link/inner"), (path) => Fs.promises.readdir(path))).toEqual(
      process.platform === "linux" ? undefined : ["app.db"]
    )
    expect(await data.close()).toEqual([])
  })
})
