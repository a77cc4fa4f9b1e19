/** Validates `examples/prometheus` against the metrics that a node exports. */
import { assert, describe, it } from "@effect/vitest"
import { execFile } from "node:child_process"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import { promisify } from "node:util"
import { afterAll } from "vitest"
import * as Spawned from "../../cli/fixtures/Spawned.ts"
import * as Installed from "../../tools/Installed.ts"
import { call } from "./Calls.ts"

const folder = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-prometheus-"))
afterAll(() => Fs.rmSync(folder, { recursive: true, force: true }))

const example = (name: string) => Path.join(Installed.root, "examples/prometheus", name)

/** Runs `promtool` from Debian's `prometheus` package, which `.ci/run` installs. */
const promtool = async (...args: ReadonlyArray<string>) => (await promisify(execFile)("promtool", args)).stdout

/** Ten-minute series and the alerts they should trigger. */
const cases = {
  [`shoal_problems{instance="a"} 1x10`]: ["ShoalProblem"],
  [`shoal_gateway_responses_total{status="2xx"} 0+100x10, shoal_gateway_responses_total{status="5xx"} 0+9x10`]: [
    "ShoalAppFails"
  ],
  [`shoal_certificate_hosts{status="expiring"} 1x10`]: ["ShoalCertificateExpiring"],
  [`shoal_certificate_hosts{status="failed"} 1x10`]: ["ShoalCertificateUnusable"],
  [`shoal_catalog_under_replicated_versions{instance="a"} 2x10`]: ["ShoalUnderReplicated"],
  [`shoal_catalog_unavailable_versions{instance="a"} 1x10`]: ["ShoalCodeUnavailable"],
  [`shoal_cluster_epoch{instance="a"} 3x10, shoal_cluster_epoch{instance="b"} 3x10`]: [],
  [`shoal_cluster_epoch{instance="a"} 3x10, shoal_cluster_epoch{instance="b"} 4x10`]: ["ShoalClusterSplit"],
  [`shoal_gateway_calls_total{outcome="ok"} 0+100x10, shoal_gateway_calls_total{outcome="timeout"} 0+1x10`]: [],
  [`shoal_gateway_calls_total{outcome="ok"} 0+100x10, shoal_gateway_calls_total{outcome="timeout"} 0+9x10`]: [
    "ShoalCallsFail"
  ]
}

const ruleTests = (rules: string, names: ReadonlyArray<string>) => ({
  rule_files: [rules],
  tests: Object.entries(cases).map(([series, alerts]: [string, ReadonlyArray<string>]) => ({
    interval: "1m",
    input_series: series.split(", ").map((one) => {
      const at = one.lastIndexOf(" ")
      return { series: one.slice(0, at), values: one.slice(at + 1) }
    }),
    alert_rule_test: names.map((alertname) => ({
      alertname,
      eval_time: "10m",
      exp_alerts: alerts.includes(alertname)
        ? [{ exp_labels: {} }]
        : []
    }))
  }))
})

describe("examples/prometheus", () => {
  it("is valid, and its alerts fire when they should", async () => {
    await promtool("check", "config", "--syntax-only", example("prometheus.yml"))
    const text = Fs.readFileSync(example("alerts.yml"), "utf8")
    const names = [...text.matchAll(/alert: (\w+)/g)].map(([, name]) => name ?? "")
    const [rules, file] = ["rules.yml", "tests.yml"].map((name) => Path.join(folder, name)) as [string, string]
    Fs.writeFileSync(rules, text.replace(/ {8}annotations:\n(?: {10}.*\n)+/g, ""))
    Fs.writeFileSync(file, JSON.stringify(ruleTests(rules, names)))
    assert.include(await promtool("test", "rules", file), "SUCCESS")
  })

  it("uses only metrics and labels that nodes export", async () => {
    const args = [
      "up",
      "--name",
      "a",
      "--bind",
      "127.0.0.1:0",
      "--http",
      "127.0.0.1:0",
      "--data-dir",
      Path.join(folder, "a")
    ]
    const node = Spawned.start([...args, "--json"], { entry: Spawned.realEntry })
    const { http } = JSON.parse((await node.until(/\{"event":"ready".*\}/))[0])
    await call(`http://${http}/function/nothing`)
    const { body } = await call(`http://${http}/metrics`)
    node.child.kill()
    await node.ended
    const used = [...Fs.readFileSync(example("alerts.yml"), "utf8").matchAll(/\b(shoal_\w+)(?:\{(\w+)="(\w+)")?/g)]
    assert.isAbove(used.length, 5)
    const missing = used.filter(([, name, label, value]) =>
      !body.includes(label === undefined ? `# TYPE ${name} ` : `${name}{${label}="${value}"`)
    )
    assert.deepStrictEqual(missing.map(([text]) => text), [])
  })
})
