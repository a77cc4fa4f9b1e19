import { assert, describe, expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import * as LocalToken from "../../../src/platform/config/LocalToken.ts"

const temporary = () => Fs.mkdtempDisposableSync(Path.join(tmpdir(), "shoal-token-"))

describe("LocalToken", () => {
  it("is created once, for its owner only, and can be copied to a replacement", async () => {
    using directory = temporary()
    const { file, token } = await LocalToken.open(directory.path)
    assert.strictEqual(Fs.statSync(file).mode & 0o777, 0o600)
    Fs.chmodSync(file, 0o644)
    assert.strictEqual((await LocalToken.open(directory.path)).token, token)
    assert.strictEqual(Fs.statSync(file).mode & 0o777, 0o600)
    const to = Path.join(directory.path, "next")
    assert.notStrictEqual((await LocalToken.open(to)).token, token)
    await LocalToken.copy({ from: directory.path, to })
    assert.strictEqual((await LocalToken.open(to)).token, token)
  })

  it("reads a file as editors save it, and rejects one without a usable token", async () => {
    using directory = temporary()
    const { file, token } = await LocalToken.open(directory.path)
    for (const encoding of ["utf8", "utf16le"] as const) {
      Fs.writeFileSync(file, `\ufeff${token}\r\n`, encoding)
      assert.strictEqual((await LocalToken.open(directory.path)).token, token)
    }
    for (const text of ["", "short", `${token}\n${token}`, "x".repeat(100_000)]) {
      Fs.writeFileSync(file, text)
      await expect(LocalToken.open(directory.path)).rejects.toThrow("32 to 100")
    }
  })

  it("is released only to a listener that knows it, at the address the client dialed", async () => {
    using directory = temporary()
    const own = await LocalToken.open(directory.path)
    const find = (
      { challenge = "fresh", client = "127.0.0.1", host = "127.0.0.1", port = 8080, token = own.token }
    ) => {
      const [, file, , proof] = LocalToken.offer(
        { ...own, token },
        {
          headers: { "x-shoal-challenge": challenge },
          socket: { localAddress: host, localPort: port, remoteAddress: client }
        }
      )
      return LocalToken.accept("fresh", {
        headers: { "x-shoal-token-file": file, "x-shoal-token-proof": proof },
        socket: { remoteAddress: "127.0.0.1", remotePort: 8080 }
      })
    }
    assert.strictEqual(find({}), own.token)
    assert.strictEqual(find({ host: "::ffff:127.0.0.1" }), own.token)
    const wrong = [
      { token: "guess" },
      { port: 81 },
      { host: "127.0.0.2" },
      { challenge: "old" },
      { client: "192.0.2.1" }
    ]
    for (const change of wrong) assert.isUndefined(find(change), JSON.stringify(change))
  })
})
