import { assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import * as WebSocketHint from "../../src/bundler/WebSocketHint.ts"

const noticesFor = (...names: ReadonlyArray<string>): string => {
  const folder = Fs.mkdtempSync(Path.join(Os.tmpdir(), "hint-"))
  try {
    const dependencies = Object.fromEntries(names.map((name) => [name, "1"]))
    Fs.writeFileSync(Path.join(folder, "package.json"), JSON.stringify({ dependencies }))
    return WebSocketHint.notices(folder).join()
  } finally {
    Fs.rmSync(folder, { recursive: true })
  }
}

describe("WebSocketHint", () => {
  it("names the flag for a WebSocket server", () => {
    assert.match(noticesFor("express", "socket.io"), /uses socket\.io .*--single-instance/)
    assert.match(noticesFor("ws"), /uses ws .*--single-instance/)
  })

  it("says nothing to other apps, or to those that share their messages", () => {
    assert.isEmpty(noticesFor("express", "socket.io-client"))
    assert.isEmpty(noticesFor("socket.io", "@socket.io/postgres-adapter"))
    assert.isEmpty(noticesFor("ws", "ioredis"))
  })
})
