/** Tests releases stored in a real OCI registry in the format of `oras push`. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { execFile, spawnSync } from "node:child_process"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { promisify } from "node:util"
import { afterAll } from "vitest"
import * as Packed from "../../platform/upgrade/sources/Packed.ts"
import * as Sources from "../../platform/upgrade/sources/Sources.ts"
import * as Registry from "./Registry.ts"

const folder = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-registry-"))
afterAll(() => Fs.rmSync(folder, { recursive: true, force: true }))

const manifestType = "application/vnd.oci.image.manifest.v1+json"

const pushBlob = async ({ ask }: Registry.Registry, bytes: Uint8Array) => {
  const digest = Packed.digestOf(bytes)
  const { headers } = await ask("/v2/team/shoal/blobs/uploads/", { method: "POST" })
  const place = new URL(headers.get("location") ?? "")
  place.searchParams.set("digest", digest)
  await ask(place.href, { method: "PUT", body: bytes })
  return { mediaType: "application/octet-stream", digest, size: bytes.length }
}

/** Pushes a release and returns its digest. */
const push = async (registry: Registry.Registry, version: string, tags: ReadonlyArray<string>): Promise<string> => {
  const layer = await pushBlob(registry, await Effect.runPromise(Packed.pack(Packed.filesOf(version))))
  const empty = await pushBlob(registry, Buffer.from("{}"))
  const config = { ...empty, mediaType: "application/vnd.oci.empty.v1+json" }
  const manifest = Buffer.from(JSON.stringify({ schemaVersion: 2, mediaType: manifestType, config, layers: [layer] }))
  for (const tag of tags) {
    await registry.ask(`/v2/team/shoal/manifests/${tag}`, { method: "PUT", type: manifestType, body: manifest })
  }
  return Packed.digestOf(manifest)
}

describe("releases in Debian's docker-registry", () => {
  it("require a login, are found across tag pages, and are installed by digest", async () => {
    await using registry = await Registry.start(folder)
    await push(registry, "1.0.0", ["1.0.0"])
    const tags = Path.join(registry.store, "docker/registry/v2/repositories/team/shoal/_manifests/tags")
    for (let i = 1; i <= 1005; i++) { // Write tags directly to storage, since the API is slow.
      Fs.cpSync(Path.join(tags, "1.0.0"), Path.join(tags, `1.0.${i}`), { recursive: true })
    }
    const digest = await push(registry, "1.9.0", ["1.9.0", "stable", "v1"])
    const file = Path.join(folder, "auth.json")
    const environment = { REGISTRY_AUTH_FILE: file, DOCKER_CONFIG: folder }
    const source = await Effect.runPromise(Sources.of(`oci://${registry.host}/team/shoal`, folder, { environment }))
    const refused = await Effect.runPromise(Sources.troubleOf(source.newest("1.0.0")))
    const command = /`podman (login .*?)`/.exec(refused)?.[1]?.split(" ") ?? []
    assert.match(refused, /^unauthorized: /)
    await promisify(execFile)("podman", [...command, "--tls-verify=false", "--authfile", file, ...Registry.login])

    const program = Option.getOrThrow(await Effect.runPromise(source.newest("1.0.0")))
    assert.deepStrictEqual([program.version, program.digest], ["1.9.0", digest])
    const { entry } = await Effect.runPromise(source.install(program))
    assert.strictEqual(spawnSync(process.execPath, [entry], { encoding: "utf8" }).stdout, "1.9.0\n")

    await push(registry, "1.2.0", ["1.10.0"])
    const wrong = Option.getOrThrow(await Effect.runPromise(source.newest("1.0.0")))
    assert.match(
      await Effect.runPromise(Sources.troubleOf(source.install(wrong))),
      /listed as release 1\.10\.0 contains version 1\.2\.0/
    )
  })
})
