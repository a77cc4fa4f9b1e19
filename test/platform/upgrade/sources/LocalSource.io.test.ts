import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Tar from "effect/encoding/Tar"
import * as Option from "effect/Option"
import { spawnSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Packed from "./Packed.ts"
import * as Sources from "./Sources.ts"

describe("a local source", () => {
  it.live("installs the newest archive, extracted package or installed package", () =>
    Effect.gen(function*() {
      const root = yield* Packed.folder
      const releases = Path.join(root, "releases")
      Packed.write(Path.join(releases, "unpacked"), Packed.filesOf("1.9.0"))
      Packed.write(Path.join(releases, "installed/node_modules/shoal"), Packed.filesOf("1.10.0"))
      Fs.writeFileSync(Path.join(releases, "shoal-1.2.0.tgz"), yield* Packed.pack(Packed.filesOf("1.2.0")))
      Fs.writeFileSync(Path.join(releases, "README.txt"), "not a release")
      const source = yield* Sources.of(releases, root)
      assert.strictEqual(Sources.versionIn(yield* source.newest("1.0.0")), "1.10.0")
      assert.strictEqual(Sources.versionIn(yield* source.newest("1.10.0")), "none")
      for (const version of ["1.2.0", "1.9.0", "1.10.0"]) {
        const release = Option.getOrThrow(yield* source.find(version))
        const { entry } = yield* source.install(release)
        assert.strictEqual(spawnSync(process.execPath, [entry], { encoding: "utf8" }).stdout, `${version}\n`)
        assert.deepStrictEqual(yield* source.install(release), { release, entry })
      }
    }))

  it.live("rejects a file whose digest has changed", () =>
    Effect.gen(function*() {
      const root = yield* Packed.folder
      const file = Path.join(root, "new.tgz")
      const bytes = yield* Packed.pack(Packed.filesOf("1.1.0"))
      Fs.writeFileSync(file, bytes)
      const source = yield* Sources.of(file, root)
      const release = Option.getOrThrow(yield* source.newest("1.0.0"))
      assert.strictEqual(release.digest, Packed.digestOf(bytes))
      Fs.writeFileSync(file, yield* Packed.pack(Packed.filesOf("1.1.0", { description: "another one" })))
      assert.match(
        yield* Sources.troubleOf(source.install(release)),
        /^digest: .*copy the same file to every machine$/
      )
      assert.deepStrictEqual(Fs.readdirSync(root), ["new.tgz"])
    }))

  it.live("reports an incomplete archive only if no other release is usable", () =>
    Effect.gen(function*() {
      const root = yield* Packed.folder
      const whole = yield* Packed.pack(Packed.filesOf("1.1.0"))
      Fs.writeFileSync(Path.join(root, "half.tgz"), whole.subarray(0, whole.length / 2))
      const source = yield* Sources.of(root, root)
      assert.match(
        yield* Sources.troubleOf(source.newest("1.0.0")),
        /^malformed: .*half\.tgz is truncated or is not a \.tgz archive/
      )
      Fs.writeFileSync(Path.join(root, "whole.tgz"), whole)
      assert.strictEqual(Sources.versionIn(yield* source.newest("1.0.0")), "1.1.0")
    }))

  it.live("rejects path traversal, links and unsupported Node versions", () =>
    Effect.gen(function*() {
      const root = yield* Packed.folder
      const files = Object.entries(Packed.filesOf("1.1.0")).map(([path, text]) => Tar.file(`package/${path}`, text))
      const cases = [
        [[...files, Tar.file("package/../../escaped", "")], /outside the package directory/],
        [[...files, Tar.symlink("package/link", "/etc")], /contains a link/],
        [files.slice(1), /missing its entry point, cli\/shoal\.js/],
        [[...files.slice(0, 1), Tar.file("package/package.json", "{}")], /is not a Shoal release/]
      ] as const
      const file = Path.join(root, "bad.tgz")
      const source = yield* Sources.of(file, root)
      for (const [entries, expected] of cases) {
        Fs.writeFileSync(file, yield* Packed.archive(entries))
        assert.match(yield* Sources.troubleOf(source.newest("1.0.0")), expected)
      }
      Fs.writeFileSync(file, yield* Packed.pack(Packed.filesOf("1.1.0", { engines: { node: ">=999" } })))
      assert.match(yield* Sources.troubleOf(source.newest("1.0.0")), /^unsupported: .* requires Node >=999/)
      assert.deepStrictEqual(Fs.readdirSync(root), ["bad.tgz"])
    }))

  it.live("removes unused releases", () =>
    Effect.gen(function*() {
      const root = yield* Packed.folder
      const releases = Path.join(root, "releases")
      for (const version of ["1.1.0", "1.2.0"]) Packed.write(Path.join(releases, version), Packed.filesOf(version))
      const source = yield* Sources.of(releases, root)
      const [older, newer] = [yield* source.find("1.1.0"), yield* source.find("v1.2.0")].map(Option.getOrThrow)
      if (older === undefined || newer === undefined) throw new Error("two releases")
      const [first, second] = [yield* source.install(older), yield* source.install(newer)]
      yield* source.keep([newer])
      assert.deepStrictEqual([first, second].map(({ entry }) => Fs.existsSync(entry)), [false, true])
    }))

  it.live("explains how to fix a missing path", () =>
    Effect.gen(function*() {
      const root = yield* Packed.folder
      const source = yield* Sources.of(Path.join(root, "none"), root)
      assert.match(
        yield* Sources.troubleOf(source.newest("1.0.0")),
        /^not-found: .* does not exist: specify an existing directory/
      )
    }))
})
