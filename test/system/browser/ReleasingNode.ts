/** A fake five-node cluster in mid-upgrade. Serves the real dashboard and `/system/release` routes from an in-memory
 * record. */
import * as Effect from "effect/Effect"
import * as Http from "node:http"
import type { AddressInfo } from "node:net"
import * as Path from "node:path"
import * as AdminReleases from "../../../src/platform/admin/UpgradeRoutes.ts"
import * as AdminRouter from "../../../src/platform/api/AdminRouter.ts"
import type * as Schemas from "../../../src/platform/api/Schemas.ts"
import * as DashboardBuild from "../../../src/runtime/gateway/admin/DashboardBuild.ts"
import * as MemoryUpgrades from "../../platform/admin/MemoryUpgrades.ts"

const page = Path.resolve(import.meta.dirname, "../../../src/platform/dashboard")

const member = (id: string, release: string, role: Schemas.Member["role"]): Schemas.Member => ({
  id,
  address: "127.0.0.1:7946",
  status: "alive",
  role,
  incarnation: 0,
  startedAt: MemoryUpgrades.start,
  release,
  metadata: null
})

const ranking: Schemas.Ranking = {
  totals: { calls: 0, errors: 0, abandoned: 0, perSecond: 0, failing: 0, warnings: 0, partial: null },
  matching: 0,
  functions: []
}

export const start = async () => {
  const { change, upgrades } = MemoryUpgrades.make()
  let members = ["n1", "n2", "n3", "n4", "n5"].map((id, at) =>
    member(id, "1.2.0", at === 0 ? "master" : at < 3 ? "replica" : "worker")
  )
  const status: Schemas.Status = {
    self: "n1",
    reign: { epoch: 1, master: "n1" },
    role: "master",
    replicas: ["n2", "n3"],
    members: { alive: 5, suspect: 0, dead: 0, left: 0 },
    functions: 0,
    routes: 0,
    rollout: null,
    releases: true
  }
  const release = (request: Http.IncomingMessage, body: Uint8Array) => {
    const asked = { method: request.method ?? "", path: request.url ?? "", query: "", body, callId: "1" }
    return Effect.flatMap(AdminRouter.make(AdminReleases.make(upgrades)), ({ handle }) => handle(asked))
  }
  const answer = async (request: Http.IncomingMessage, body: Uint8Array) => {
    const path = request.url?.split("?")[0] ?? ""
    const values: Readonly<Record<string, unknown>> = {
      "/system/status": status,
      "/system/members": members,
      "/system/activity": ranking,
      "/system/doctor": { findings: [] },
      "/system/kv": { holders: [] },
      "/system/kv/namespaces": { namespaces: [] }
    }
    if (path === "/ui") return { type: "text/html", status: 200, body: await DashboardBuild.current(page) }
    if (path !== "/system/release") {
      return { type: "application/json", status: 200, body: JSON.stringify(values[path] ?? []) }
    }
    const reply = await Effect.runPromise(release(request, body))
    return { type: "application/json", status: reply.status, body: reply.body as Uint8Array }
  }
  const server = Http.createServer((request, response) => {
    const parts: Array<Buffer> = []
    request.on("data", (part: Buffer) => parts.push(part)).on("end", () => {
      void answer(request, Buffer.concat(parts)).then(({ body, status, type }) =>
        response.writeHead(status, { "content-type": type }).end(body)
      )
    })
  })
  await new Promise<void>((done) => server.listen(0, "127.0.0.1", done))
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    change,
    /** Adds a node on the new release, optionally replacing `former`. */
    joins: (id: string, release: string, former?: string) => {
      members = [...members.filter((one) => one.id !== former), member(id, release, "worker")]
    },
    [Symbol.dispose]: () => {
      server.close()
      server.closeAllConnections()
    }
  }
}
