import { expect, it } from "@effect/vitest"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"
import { Wire } from "../Wire.ts"

/** Never reads the body of a POST. */
const handler: Fakes.Handler = ({ method }, stream) => method === "GET" ? Fakes.reply(stream, "free") : undefined

it.each([["during", 5_000_001], ["after", 5_000_000]])(
  "frees the buffers and the slot of a client that disconnects %s its upload",
  async (_, length) => {
    const functions = [Fakes.manifestOf("app", { concurrency: 1, instances: 1, timeoutMs: 600_000 })]
    await using nodes = await Nodes.start({ handler, functions })
    const buffered = async (medium: string) => {
      const { text } = await Nodes.call(nodes.first, "/metrics")
      return Number(new RegExp(`buffered_bytes\\{medium="${medium}"\\} (\\d+)`).exec(text)?.[1])
    }
    await using wire = new Wire(nodes.first)
    wire.request(["POST /function/app HTTP/1.1", "Host: a", `Content-Length: ${length}`], Buffer.alloc(5_000_000))
    await expect.poll(async () => await buffered("disk") + await buffered("memory")).toBeGreaterThan(4_400_000)
    expect(await buffered("disk")).toBeGreaterThan(0)
    wire.leave()
    await expect.poll(async () => await buffered("disk") + await buffered("memory")).toBe(0)
    expect((await Nodes.call(nodes.first, "/function/app")).text).toBe("free")
  }
)
