import { afterAll, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import * as VolumeSource from "../../../src/cli/input/VolumeSource.ts"

const folder = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-import-"))
afterAll(() => Fs.rmSync(folder, { recursive: true }))

const archive = (script: string) => {
  const cwd = Fs.mkdtempSync(Path.join(folder, "case-"))
  execFileSync("sh", ["-c", `mkdir -p in/data && cd in && ${script} && tar cf ../in.tar $(ls -A)`], { cwd })
  return Stream.runCollect(VolumeSource.read(Path.join(cwd, "in.tar"), ["data"]))
}

it.effect("skips the attributes that macOS stores beside a directory", () =>
  Effect.map(archive("echo attributes > ._data && touch data/a"), (items) => {
    expect(items).toMatchObject([{ kind: "directory" }, { kind: "file" }])
  }))

it.effect("says how to import hard links", () =>
  Effect.map(Effect.flip(archive("touch data/a && ln data/a data/b")), ({ remedy }) => {
    expect(remedy).toContain("import the directory")
  }))

it.effect("says how to import names that are not UTF-8", () =>
  Effect.map(Effect.flip(archive(`touch "$(printf 'data/caf\\350')" "$(printf 'data/caf\\351')"`)), ({ remedy }) => {
    expect(remedy).toContain("Rename")
  }))
