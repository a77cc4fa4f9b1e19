import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Net from "node:net"
import { tmpdir } from "node:os"
import * as Machine from "../../../../src/platform/health/host/Machine.ts"

describe("Machine", () => {
  it.live("reports free resources, but no disk space for a missing directory", () =>
    Effect.gen(function*() {
      const { descriptors, disk, memory } = yield* Machine.probes(tmpdir()).machine
      assert.isAbove(disk?.free ?? 0, 0)
      assert.isAbove(memory, 0)
      assert.isAbove(descriptors.limit, descriptors.open ?? 0)
      assert.isUndefined((yield* Machine.probes("/no/such/folder").machine).disk)
    }))

  it.live("detects whether a port accepts connections", () =>
    Effect.gen(function*() {
      const { accepts } = Machine.probes("")
      const server = Net.createServer((socket) => socket.on("error", () => {}))
      yield* Effect.promise(() => new Promise<void>((done) => server.listen(0, "127.0.0.1", done)))
      const { port } = server.address() as Net.AddressInfo
      assert.isTrue(yield* accepts({ host: "127.0.0.1", port }))
      yield* Effect.promise(() => new Promise((done) => server.close(done)))
      assert.isFalse(yield* accepts({ host: "127.0.0.1", port }))
    }))
})
