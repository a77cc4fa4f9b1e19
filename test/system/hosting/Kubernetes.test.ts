/** Checks that the manifests in `examples/kubernetes` are valid and that their settings form a cluster. */
import { assert, describe, it } from "@effect/vitest"
import { execFile } from "node:child_process"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { promisify } from "node:util"
import { afterAll } from "vitest"
import * as Manifest from "../../../src/contract/Manifest.ts"
import { maxHandoverMs } from "../../../src/platform/catalog/Departure.ts"
import * as Objects from "../../../src/platform/upgrade/drivers/KubernetesObjects.ts"
import * as Drain from "../../../src/runtime/gateway/Drain.ts"
import * as Spawned from "../../cli/fixtures/Spawned.ts"
import * as Installed from "../../tools/Installed.ts"

const folder = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-kubernetes-"))
afterAll(() => Fs.rmSync(folder, { recursive: true, force: true }))

const file = Path.join(Installed.root, "examples/kubernetes/shoal.yaml")

/** Runs Python with the schema validator and YAML parser that `.ci/run` installs. */
const python = async (...args: ReadonlyArray<string>): Promise<string> => {
  const modules = Path.join(Installed.root, "node_modules/.cache/kubernetes-validate")
  assert.isTrue(
    Fs.existsSync(modules),
    `run: python3 -m pip install --target ${modules} kubernetes-validate==1.37.0`
  )
  const { stderr, stdout } = await promisify(execFile)("python3", args, {
    env: { ...process.env, PYTHONPATH: modules }
  })
  return stdout + stderr
}

interface Variable {
  readonly name: string
  readonly value?: string
}

interface Pod {
  readonly terminationGracePeriodSeconds: number
  readonly containers: ReadonlyArray<{ readonly env: ReadonlyArray<Variable> }>
}

const pod = async (): Promise<Pod & { readonly env: ReadonlyArray<Variable> }> => {
  const toJson = "import json, sys, yaml; print(json.dumps(list(yaml.safe_load_all(open(sys.argv[1])))))"
  const resources: ReadonlyArray<
    { readonly kind: string; readonly spec: { readonly template: { readonly spec: Pod } } }
  > = JSON.parse(await python("-c", toJson, file))
  const deployment = resources.find(({ kind }) => kind === "StatefulSet")
  assert.isDefined(deployment)
  const { spec } = deployment.spec.template
  return { ...spec, env: spec.containers.flatMap(({ env }) => env) }
}

describe("examples/kubernetes", () => {
  it("passes schema validation and allows enough time for shutdown", async () => {
    const said = await python("-m", "kubernetes_validate", "--strict", file)
    assert.strictEqual(said.match(/ passed /g)?.length, 5, said)
    const { env, terminationGracePeriodSeconds } = await pod()
    const linger = Number.parseInt(env.find(({ name }) => name === "SHOAL_LINGER")?.value ?? "", 10)
    const needed = (maxHandoverMs + Drain.announceMs + 2 * Manifest.defaults.timeoutMs + Drain.responsesMs) / 1000 +
      linger
    assert.strictEqual(terminationGracePeriodSeconds, needed + 5)
  })

  it("produces a valid second Deployment for an upgrade and grants the required permissions", async () => {
    const toJson = "import json, sys, yaml; print(json.dumps(list(yaml.safe_load_all(open(sys.argv[1])))))"
    const [own] = JSON.parse(await python("-c", toJson, Path.join(file, "../deployment.yaml")))
    assert.deepStrictEqual(own.spec.template.spec.containers, (await pod()).containers)
    assert.isTrue(Objects.hasTurnLabel(own))
    const installed = { version: "0.2.0", entry: "registry.example.org/shoal:1" }
    const entry = { id: "0".repeat(16), replaces: "a", name: "a.b", installed }
    const made = Objects.create(own, "registry.example.org/shoal:2", entry)
    const next = Path.join(folder, "next.json") // JSON is valid YAML.
    Fs.writeFileSync(next, JSON.stringify(made))
    const rights = Path.join(Installed.root, "examples/kubernetes/releases.yaml")
    const said = await python("-m", "kubernetes_validate", "--strict", next, rights)
    assert.strictEqual(said.match(/ passed /g)?.length, 4, said)
    assert.deepStrictEqual(made.spec.selector.matchLabels, { ...own.spec.selector.matchLabels, turn: "shoal-next" })
  })

  it("forms one cluster from nodes that start together with a shared DNS name", async () => {
    const { env } = await pod()
    const key = await Spawned.run(["key", "generate"], { entry: Spawned.realEntry })
    const addresses = ["127.0.1.1", "127.0.1.2", "127.0.1.3"]
    const hosts = Path.join(folder, "hosts")
    Fs.writeFileSync(hosts, addresses.map((address) => `${address} shoal-nodes\n`).join(""))
    const files = addresses.map((address) => {
      const own = { POD_IP: address, SHOAL_NAME: `shoal-${address}`, SHOAL_KEY: key.stdout.trim(), SHOAL_LINGER: "0s" }
      const image = { SHOAL_HTTP: `${address}:8080`, SHOAL_DATA_DIR: Path.join(folder, address) }
      const given = env.flatMap(({ name, value }) =>
        value === undefined ? [] : [[name, value.replace("$(POD_IP)", address)]]
      )
      const variables = { ...Object.fromEntries(given), ...image, ...own }
      const path = Path.join(folder, `${address}.env`)
      Fs.writeFileSync(path, Object.entries(variables).map(([name, value]) => `${name}='${value}'\n`).join(""))
      return path
    })
    const command = `${process.execPath} ${Spawned.realEntry}`
    const script = Path.join(import.meta.dirname, "pods.sh")
    const ended = await Spawned.startCommand("unshare", ["--mount", "--net", "sh", script, hosts, command, ...files])
      .ended
    assert.strictEqual(ended.code, 0, ended.stderr)
    const members: ReadonlyArray<{ readonly id: string }> = JSON.parse(ended.stdout)
    assert.deepStrictEqual(members.map(({ id }) => id).sort(), addresses.map((address) => `shoal-${address}`))
  })
})
