import { assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import { findProxy } from "../../../../src/runtime/gateway/admin/SocketOwner.ts"

const row = ({ from = "C000", host = "0100007F", inode = 77, state = "01", to = "1F90", uid = 33 }) =>
  `   0: ${host}:${from} ${host}:${to} ${state} 00000000:00000000 00:00000000 00000000 ${uid}        0 ${inode} 1\n`

/** Looks up a connection in a fake `/proc` with one process. Without `socket`, its descriptors are hidden. */
const find = async ({ address = "127.0.0.1", name = "nginx", socket = 0, tcp = row({}), tcp6 = "", uid = 33 }) => {
  using proc = Fs.mkdtempDisposableSync(Path.join(tmpdir(), "shoal-proc-"))
  const files = { "net/tcp": tcp, "net/tcp6": tcp6, "9/comm": `${name}\n`, "9/status": `Uid:\t${uid}\t${uid}\n` }
  for (const directory of ["net", "9"]) Fs.mkdirSync(Path.join(proc.path, directory))
  for (const [file, text] of Object.entries(files)) Fs.writeFileSync(Path.join(proc.path, file), text)
  if (socket !== 0) {
    Fs.mkdirSync(Path.join(proc.path, "9/fd"))
    Fs.symlinkSync(`socket:[${socket}]`, Path.join(proc.path, "9/fd/3"))
  }
  return await findProxy(
    { localAddress: address, localPort: 8080, remoteAddress: address, remotePort: 0xc000 },
    proc.path
  )
}

describe("SocketOwner.findProxy", () => {
  it("goes by descriptors where it can see them", async () => {
    assert.strictEqual(await find({ socket: 77, uid: 1000, tcp: row({ uid: 1000 }) }), "nginx")
    assert.isUndefined(await find({ socket: 78 }))
    assert.isUndefined(await find({ socket: 77, name: "curl" }))
  })

  it("otherwise suspects only a service account that runs a proxy", async () => {
    assert.strictEqual(await find({}), "nginx")
    assert.isUndefined(await find({ uid: 34 }))
    for (const uid of [0, 1000]) assert.isUndefined(await find({ uid, tcp: row({ uid }) }))
  })

  it("finds IPv6 and dual-stack sockets", async () => {
    const hosts = { "::1": "00000000000000000000000001000000", "127.0.0.1": "0000000000000000FFFF00000100007F" }
    for (const [address, host] of Object.entries(hosts)) {
      assert.strictEqual(await find({ address, tcp: "", tcp6: row({ host }) }), "nginx")
      assert.isUndefined(await find({ address, tcp: "", tcp6: row({ host, uid: 1000 }) }))
    }
  })

  it("distrusts a closed or reset connection only while a proxy runs", async () => {
    for (const tcp of [row({ inode: 0, uid: 0, state: "05" }), row({ from: "1F90", to: "0000", state: "0A" })]) {
      assert.strictEqual(await find({ tcp }), "nginx")
      assert.isUndefined(await find({ tcp, name: "bash" }))
    }
  })

  it("accepts a peer that the socket tables cannot show", async () => {
    for (const tcp of ["", row({ from: "1F90", to: "C000" })]) assert.isUndefined(await find({ tcp }))
  })
})
