import { assert, it } from "@effect/vitest"
import * as Layer from "effect/Layer"
import * as Config from "../../../src/library/membership/Config.ts"
import * as Codec from "../../../src/library/wire/Codec.ts"
import { Cluster } from "./Cluster.ts"

it("members with different codecs both name their codec in a warning", () => {
  const cluster = new Cluster()
  const seed = cluster.start("seed", "10.0.0.1")
  const json = Layer.merge(cluster.net.layer("10.0.0.2"), Config.layerCodec(Codec.json))
  const joiner = cluster.start("joiner", "10.0.0.2", { join: ["10.0.0.1:7946"] }, json)
  cluster.world.runFor(1000)
  assert.match(seed.logs.join("\n"), /rejected a message .*codec mismatch: this member uses the binary codec/)
  assert.match(joiner.logs.join("\n"), /cannot reach a seed.*codec mismatch: this member uses the json codec/)
})
