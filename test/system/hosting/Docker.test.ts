/** Starts nodes in containers through Podman's Docker-compatible API. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import { afterAll, beforeAll } from "vitest"
import type { NodeConfig } from "../../../src/platform/config/NodeConfig.ts"
import * as Docker from "../../../src/platform/upgrade/drivers/Docker.ts"
import { Infrastructure, type Launch } from "../../../src/platform/upgrade/Infrastructure.ts"
import { complaint, suite } from "../../platform/upgrade/InfrastructureSuite.ts"
import * as Podman from "./Podman.ts"

const folder = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-docker-"))
const shared = Path.join(folder, "shared")

/** Records its environment and exits when signaled. */
const note = "echo \"$SHOAL_LAUNCH $SHOAL_NAME $SHOAL_JOIN $SHOAL_DATA_DIR $SHOAL_OWN\" >>/shared/starts"
const images = {
  runs: `${note}; trap 'exit 0' TERM; while :; do sleep 0.1; done`,
  broken: `${note}; echo 'shoal: ${complaint}' >&2; exit 1`
}

const loopback = { host: "127.0.0.1", port: 0 }
const config: NodeConfig = {
  name: "a",
  bind: loopback,
  http: loopback,
  rpc: loopback,
  data: loopback,
  join: [],
  dataDir: "/data",
  profile: "local",
  tags: {},
  release: "1.0.0",
  label: "shoal"
}

const own = {
  config,
  installed: { version: "1.0.0", entry: "/opt/shoal/cli/shoal.js" },
  gossip: { host: "127.0.0.1", port: 2 },
  socket: "",
  container: "base",
  patienceMs: 60_000
}

const starts = (id: string): ReadonlyArray<string> =>
  Fs.readFileSync(Path.join(shared, "starts"), { encoding: "utf8", flag: "a+" }).split("\n")
    .filter((line) => line.includes(id))

const launching = (entry: string) => (id: string, replaces: string): Launch => ({
  id,
  replaces,
  name: `${replaces}.b`,
  installed: { entry, release: { version: "9.9.9", digest: `sha256:${"0".repeat(64)}`, location: "oci://here/shoal" } }
})

describe("nodes in containers", () => {
  let podman: Podman.Podman | undefined
  beforeAll(async () => {
    Fs.mkdirSync(shared)
    podman = await Podman.start(folder)
    await Podman.importNode(podman, folder)
    for (const [name, script] of Object.entries(images)) {
      const file = Path.join(folder, name)
      Fs.writeFileSync(file, `FROM localhost/node\nCMD ${JSON.stringify(["/bin/sh", "-c", script])}\n`)
      await podman.run("build", "--tag", `localhost/${name}`, "--file", file, shared)
    }
    const options = ["--volume", `${shared}:/shared`, "--env", "SHOAL_OWN=kept", "--network", "none"]
    options.push("--shm-size", "8m")
    await podman.run("create", "--name", "base", ...podman.limits, ...options, "localhost/runs")
    own.socket = await podman.serve()
  })
  afterAll(async () => {
    await podman?.[Symbol.asyncDispose]()
    Fs.rmSync(folder, { recursive: true, force: true })
  })

  suite({
    layer: Docker.layer(own),
    launch: launching("localhost/runs"),
    broken: launching("localhost/broken"),
    impossible: launching("localhost/missing"),
    starts: (id) => starts(id).length
  })

  it("inherit the launching container's settings and add their own", () => {
    const [start = ""] = starts("00000000000000a1")
    assert.match(start, /^\{.*"replaces":"a".*\} a\.b 127\.0\.0\.1:2 \/data\/next kept$/)
  })

  it("keep its shared memory size", async () => {
    const format = "{{.HostConfig.ShmSize}}"
    assert.strictEqual(
      (await podman?.run("inspect", "--format", format, "shoal-launch-00000000000000a1"))?.trim(),
      "8388608"
    )
  })

  it.live("fail to start without an engine or an image release", () =>
    Effect.gen(function*() {
      const { launch } = yield* Infrastructure
      const { message } = yield* Effect.flip(
        launch(launching("/data/programs/9.9.9/cli/shoal.js")("0".repeat(16), "a"))
      )
      assert.match(message, /^release 9\.9\.9 is not a container image/)
    }).pipe(Effect.provide(Docker.layer(own))))
})
