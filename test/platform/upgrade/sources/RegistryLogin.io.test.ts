import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import { afterAll } from "vitest"
import * as RegistryLogin from "../../../../src/platform/upgrade/sources/RegistryLogin.ts"

const home = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-login-"))
afterAll(() => Fs.rmSync(home, { recursive: true }))
const file = Path.join(home, "config.json")
const environment = { HOME: home, DOCKER_CONFIG: home, PATH: home }

const entry = (password: string) => ({ auth: Buffer.from(`ada:${password}`).toString("base64") })
const save = (config: unknown) => Fs.writeFileSync(file, Buffer.isBuffer(config) ? config : JSON.stringify(config))
const helper = (name: string, script: string) =>
  Fs.writeFileSync(Path.join(home, `docker-credential-${name}`), `#!/bin/sh\n${script}\n`, { mode: 0o700 })

/** The password that `config` yields, or else the problem. */
const find = async (config: unknown, host = "registry.example") => {
  save(config)
  const { login, problem } = await Effect.runPromise(
    RegistryLogin.find({ host, repository: "team/shoal", environment })
  )
  return login === undefined ? problem : "password" in login ? login.password : `token ${login.identitytoken}`
}

describe("RegistryLogin", () => {
  it("encodes a login of any length as padded base64url for the engine", async () => {
    for (const password of ["secret", "secret1", "secret12", "a:???>>>ü"]) {
      save({ auths: { "registry.example/team/shoal": entry(password) } })
      const { "x-registry-auth": header = "" } = await Effect.runPromise(
        RegistryLogin.engineHeaders("registry.example/team/shoal@sha256:00", environment)
      )
      assert.match(header, /^(?:[\w-]{4})*(?:[\w-]{2}==|[\w-]{3}=)?$/)
      assert.deepStrictEqual(JSON.parse(Buffer.from(header, "base64url").toString()), { username: "ada", password })
    }
  })

  it("finds Docker Hub under each of its names", async () => {
    for (const key of ["https://index.docker.io/v1/", "docker.io", "docker.io/team"]) {
      for (const host of ["docker.io", "index.docker.io", "registry-1.docker.io"]) {
        assert.strictEqual(await find({ auths: { [key]: entry("hub") } }, host), "hub")
      }
    }
  })

  it("prefers the most specific namespace and ignores unrelated ones", async () => {
    const others = { "registry.example/te": entry("no"), "registry.example:5000": entry("no"), registry: entry("no") }
    assert.isUndefined(await find({ auths: others }))
    const auths = { ...others, "https://registry.example/v2/": entry("host") }
    assert.strictEqual(await find({ auths }), "host")
    assert.strictEqual(await find({ auths: { ...auths, "registry.example/team": entry("team") } }), "team")
  })

  it("asks credential helpers", async () => {
    helper("store", `read server; echo '{"Username":"ada","Secret":"'$1 $server'"}'`)
    helper("cloud", `echo '{"Username":"<token>","Secret":"refresh"}'`)
    helper("empty", "echo credentials not found in native keychain; exit 1")
    const config = { auths: { "registry.example": {} }, credsStore: "store" }
    assert.strictEqual(await find(config), "get registry.example")
    assert.strictEqual(await find(config, "docker.io"), "get https://index.docker.io/v1/")
    assert.strictEqual(await find({ ...config, credHelpers: { "registry.example": "cloud" } }), "token refresh")
    assert.isUndefined(await find({ credsStore: "empty" }))
  })

  it("names a broken helper or file without quoting it", async () => {
    helper("broken", "echo hunter2; exit 1")
    assert.match(await find({ credsStore: "broken" }) ?? "", /^(?!.*hunter2).*docker-credential-broken failed/)
    assert.include(await find({ credsStore: "missing" }), "docker-credential-missing is not installed")
    assert.include(await find(Buffer.from("{")), `${file} is not a valid auth file`)
  })

  it("reads files with a byte order mark", async () => {
    const text = `\uFEFF${JSON.stringify({ auths: { "registry.example": entry("pw") } })}\r\n`
    assert.strictEqual(await find(Buffer.from(text)), "pw")
    assert.strictEqual(await find(Buffer.from(text, "utf16le")), "pw")
  })
})
