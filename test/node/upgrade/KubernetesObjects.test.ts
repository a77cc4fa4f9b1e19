import { assert, describe, it } from "@effect/vitest"
import * as Objects from "../../../src/platform/upgrade/drivers/KubernetesObjects.ts"

const metadata = { name: "web", resourceVersion: "1" }
const proxy = { name: "proxy", image: "envoy:1", env: [{ name: "SHOAL_SERVER" }] }
const app = { name: "app", image: "team/app:1" }
const shoal = { ...app, name: "shoal" }
const entry = { id: "1", replaces: "a", name: "b", installed: { version: "1.0.0", entry: "team/app:1" } }

const deployment = (containers: Objects.Pod["spec"]["containers"], annotations = {}): Objects.Deployment => ({
  metadata,
  spec: { selector: {}, template: { metadata: { annotations }, spec: { containers } } }
})

const problem = (status: NonNullable<Objects.Pod["status"]>, now = 0) =>
  Objects.problemOf({ metadata, spec: { containers: [proxy, shoal] }, status }, deployment([shoal]), now)

describe("a pod with sidecars", () => {
  it("gets the new image in the node's container only, release after release", () => {
    const env = [{ name: "SHOAL_RELEASES" }]
    const layouts = [
      deployment([proxy, shoal]),
      deployment([proxy, { ...app, env }]),
      deployment([proxy, { ...app, args: ["up"] }]),
      deployment([proxy, { ...app, image: "team/shoal@sha256:00" }]),
      deployment([{ ...proxy, env }, { ...app, env, name: "node" }]),
      deployment([{ ...proxy, env }, app], { "shoal.container": "app" })
    ]
    for (let current of layouts) {
      for (const image of ["second", "third"]) {
        current = { ...Objects.create(current, image, entry), metadata }
        assert.deepStrictEqual(current.spec.template.spec.containers.map((one) => one.image), ["envoy:1", image])
      }
    }
  })

  it("has no known node if the containers are ambiguous or the annotation is wrong", () => {
    assert.isUndefined(Objects.nodeOf(deployment([proxy, app])))
    assert.isUndefined(Objects.nodeOf(deployment([proxy, shoal], { "shoal.container": "typo" })))
  })

  it("fails when the node restarts, but not when a sidecar does", () => {
    const restarted = { restartCount: 1, lastState: { terminated: { exitCode: 137, reason: "OOMKilled" } } }
    assert.isUndefined(problem({ containerStatuses: [{ name: "proxy", ...restarted }, { name: "shoal" }] }))
    assert.strictEqual(
      problem({ containerStatuses: [{ name: "proxy" }, { name: "shoal", ...restarted }] }),
      "exit 137: OOMKilled"
    )
  })

  it("fails with the scheduler's reason once an autoscaler has had its chance", () => {
    const conditions = [{
      reason: "Unschedulable",
      message: "Insufficient cpu",
      lastTransitionTime: "1970-01-01T00:00:00Z"
    }]
    assert.isUndefined(problem({ conditions }, 60_000))
    assert.strictEqual(problem({ conditions }, 240_000), "Unschedulable: Insufficient cpu")
  })
})
