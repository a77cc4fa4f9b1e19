import { expect, it } from "@effect/vitest"
import type { ControlApi, GatewayApi } from "../../../../src/contract/LinkApi.ts"
import * as Channel from "../../../../src/os/Channel.ts"
import { KvRouter, type ReadCopy } from "../../../../src/runtime/gateway/kv/KvRouter.ts"
import { smallBytes } from "../../../../src/sdk/kv/Operations.ts"
import { World } from "../../../../src/testing/World.ts"

const lease = { term: "1", pass: "", until: 3000, offset: 0 }
const from = (version: string) => ({ _tag: "Found", version, value: new Uint8Array() }) as const

const open = () => {
  const world = new World({ seed: 1 })
  const [link, control] = Channel.pair<ControlApi, GatewayApi>()
  const batches: Array<Parameters<ReadCopy>[1]> = []
  const router = new KvRouter({
    link,
    clock: { now: () => world.now, setTimer: (ms, run) => world.after(ms, run) },
    defer: (job) => job(),
    readCopy: (_, done) => void batches.push(done)
  })
  control.handle({ kv: (_, reply) => reply.end(from("control plane")) })
  control.notify("kvLease", lease)
  const read = () =>
    new Promise((done) => router.run({ _tag: "Get", namespace: "n", key: "k", maxBytes: smallBytes }, done))
  return { batches, control, read, world }
}

it("reads the copy in batches, until the lease is revoked", async () => {
  const { batches, control, read } = open()
  const reads = [read(), read(), read()]
  batches.shift()?.([from("a")])
  reads.push(read())
  control.notify("kvLease", undefined)
  batches.shift()?.([from("b"), from("c")])
  expect(await Promise.all(reads)).toEqual(["a", "b", "c", "control plane"].map(from))
})

it("asks the control plane once the copy has refused the lease", async () => {
  const { batches, read } = open()
  const first = read()
  batches.shift()?.(undefined)
  expect([await first, await read(), batches]).toEqual([from("control plane"), from("control plane"), []])
})

it("avoids a stalled disk until it responds", async () => {
  const { batches, read, world } = open()
  const reads = [read(), read()]
  world.runFor(500)
  expect(await Promise.all([...reads, read()])).toEqual(Array(3).fill(from("control plane")))

  batches.shift()?.([from("late")])
  const next = read()
  batches.shift()?.([from("copy")])
  expect(await next).toEqual(from("copy"))
})
