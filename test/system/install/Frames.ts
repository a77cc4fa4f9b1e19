/** Checks that nodes on different Effect versions interoperate. If they negotiate the binary serialization, each
 * must be able to decode the other's frames. */
import type * as Effect from "effect/Effect"
import type * as RpcSerialization from "effect/rpc/RpcSerialization"
import * as Assert from "node:assert/strict"
import type * as Peers from "../../../src/library/peers/Peers.ts"
import type { Project } from "./Project.ts"

const bytes = Uint8Array.of(1, 2, 3)

const messages: ReadonlyArray<unknown> = [
  { _tag: "Request", id: 1, tag: "Beat", payload: bytes, headers: [["a", "b"]] },
  { _tag: "Request", id: "2", tag: "Beat", payload: bytes, headers: [], traceId: "t", spanId: "s", sampled: true },
  { _tag: "Ack", requestId: 1 },
  { _tag: "Interrupt", requestId: 1 },
  { _tag: "Chunk", requestId: 1, values: bytes },
  { _tag: "Exit", requestId: 1, exit: bytes },
  { _tag: "Defect", defect: bytes },
  { _tag: "Ping" },
  { _tag: "Pong" },
  { _tag: "Eof" }
]

/** Loads a project's serialization and the names that its nodes advertise. */
const sideOf = async (project: Project) => {
  const { provide, runSync } = await project.import("effect/Effect") as typeof Effect
  const library = await project.import("effect/rpc/RpcSerialization") as typeof RpcSerialization
  const { serializations } = await project.importOwn("peers/Peers.js") as typeof Peers
  const serialization = runSync(provide(library.RpcSerialization, library.layerSchemaBinary()))
  return { names: runSync(serializations).map(({ name }) => name), parser: serialization.makeUnsafe() }
}

export const compare = async (one: Project, other: Project): Promise<void> => {
  const [a, b] = [await sideOf(one), await sideOf(other)]
  const common = a.names.filter((name) => b.names.includes(name))
  Assert.ok(common.includes("ndjson"), `no common serialization: ${a.names.join()} and ${b.names.join()}`)
  if (common[0] === "ndjson") return
  for (const [writer, reader] of [[a, b], [b, a]] as const) {
    for (const message of messages) {
      const frame = writer.parser.encode(message)
      Assert.ok(frame instanceof Uint8Array)
      Assert.deepEqual(reader.parser.decode(frame), [message])
    }
  }
}
