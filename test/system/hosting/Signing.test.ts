/** Runs the manual's release signing commands verbatim. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { execFile } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { promisify } from "node:util"
import * as Packed from "../../platform/upgrade/sources/Packed.ts"
import * as Server from "../../platform/upgrade/sources/Server.ts"
import * as Sources from "../../platform/upgrade/sources/Sources.ts"
import * as Installed from "../../tools/Installed.ts"

const page = Fs.readFileSync(Path.join(Installed.root, "docs/reference/upgrades.md"), "utf8")
const commands = [...page.slice(page.indexOf("## Sign releases")).matchAll(/^```sh\n(.*?)^```/gms)].map(([, text]) =>
  text
)

describe("a release signed as documented", () => {
  it.live("is accepted from a directory or a list only with the matching key", () =>
    Effect.gen(function*() {
      const root = yield* Packed.folder
      const archive = yield* Packed.pack(Packed.filesOf("0.5.0"))
      const file = Path.join(root, "shoal-0.5.0.tgz")
      Fs.writeFileSync(file, archive)
      const sh = (text: string) =>
        Effect.promise(() => promisify(execFile)("sh", ["-euc", text], { cwd: root }).then(({ stdout }) => stdout))
      const signature = yield* sh(commands.join("\n"))
      const key = Fs.readFileSync(Path.join(root, "release.pub"), "utf8")
      const newest = (source: string, key: string) =>
        Effect.flatMap(Sources.of(source, root, { key }), ({ newest }) => newest("0.2.0"))
      assert.strictEqual(Sources.versionIn(yield* newest(file, key)), "0.5.0")

      const server = yield* Server.make
      const list = (version: string) => ({
        body: JSON.stringify({
          releases: [{ version, url: "shoal-0.5.0.tgz", sha256: Packed.digestOf(archive).slice(7), signature }]
        })
      })
      server.answer = () => list("0.5.0")
      const url = `${server.origin}/release.json`
      assert.strictEqual(Sources.versionIn(yield* newest(url, key)), "0.5.0")
      server.answer = () => list("0.4.0")
      assert.match(yield* Sources.troubleOf(newest(url, key)), /^signature: .* does not match its version and digest/)

      const other = yield* sh("openssl genpkey -algorithm ed25519 | openssl pkey -pubout")
      assert.match(yield* Sources.troubleOf(newest(file, other)), /^signature: .* or was made with another key/)
      Fs.rmSync(`${file}.sig`)
      assert.match(yield* Sources.troubleOf(newest(file, key)), /^signature: release 0\.5\.0 is not signed/)
    }))
})
