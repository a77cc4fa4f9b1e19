/** Checks the private fields of Node.js whose absence Shoal tolerates, so that their removal does not go unnoticed. */
import { expect, it, onTestFinished } from "@effect/vitest"
import { spawnSync } from "node:child_process"
import { once } from "node:events"
import * as Http from "node:http"
import Module from "node:module"
import * as Net from "node:net"
import process from "node:process"
import * as SocketWrite from "../../src/os/net/SocketWrite.ts"

const connect = async (server: Net.Server) => {
  await once(server.listen(0, "127.0.0.1"), "listening")
  const client = Net.connect((server.address() as Net.AddressInfo).port, "127.0.0.1")
  const [[accepted]] = await Promise.all([once(server, "connection"), once(client, "connect")])
  onTestFinished(() => {
    client.destroy()
    accepted.destroy()
    server.close()
  })
  return { accepted, client }
}

it("shows the progress within a large write", async () => {
  const { client } = await connect(Net.createServer({ pauseOnConnect: true }))
  const bytes = 64 * 2 ** 20
  client.write(Buffer.alloc(bytes))
  expect(SocketWrite.sentBytes(client)).toBeGreaterThan(0)
  expect(SocketWrite.sentBytes(client)).toBeLessThan(bytes)
})

it("finds the fields of sockets, servers and the module loader", async () => {
  const server = Http.createServer()
  const { accepted } = await connect(server)
  expect(Reflect.get(server, "_handle").fd).toBeGreaterThan(2)
  expect(accepted._handle.setBlocking).toBeTypeOf("function")
  expect(accepted._paused).toBe(false)
  expect(Reflect.get(Module, "_extensions")[".js"]).toBeTypeOf("function")
})

it("finds the binding that sets V8's flags", () => {
  const setter = `process.getBuiltinModule("internal/test/binding").internalBinding("v8").setFlagsFromString`
  const { stdout } = spawnSync(process.execPath, ["--expose-internals", "--print", `typeof ${setter}`])
  expect(String(stdout).trim()).toBe("function")
})
