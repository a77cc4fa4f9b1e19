/** An in-memory fake of the Kubernetes API that upgrades use: Deployments with optimistic concurrency, and their
 * pods. */
import * as Effect from "effect/Effect"
import { createHash } from "node:crypto"
import * as Http from "node:http"
import type { AddressInfo } from "node:net"

interface Container {
  readonly image: string
}

/** A Deployment or a pod. */
export interface Thing {
  readonly metadata: {
    readonly name: string
    readonly resourceVersion?: string
    readonly labels?: Readonly<Record<string, string>>
    readonly annotations?: Readonly<Record<string, string>>
    readonly ownerReferences?: ReadonlyArray<{ readonly kind: string; readonly name: string }>
  }
  readonly spec: {
    readonly replicas?: number
    readonly containers?: ReadonlyArray<Container>
    readonly template?: {
      readonly metadata: { readonly labels?: Readonly<Record<string, string>> }
      readonly spec: { readonly containers: ReadonlyArray<Container> }
    }
  }
  status?: unknown
}

type Body = Partial<Thing> & { readonly preconditions?: { readonly resourceVersion?: string } }

export interface Options {
  readonly deployment: Thing
  /** Simulates a pod's container. Returns its last output if it exits. */
  readonly run: (image: string, pod: string) => Promise<string | undefined>
}

export interface Server {
  readonly port: number
  readonly deployments: Map<string, Thing>
  readonly pods: Map<string, Thing>
  readonly asked: Array<string>
  /** Overrides the response. Returning null leaves the request unanswered. */
  intercept: (method: string, path: string) => { readonly status: number; readonly body: unknown } | null | undefined
}

/** RFC 7396 */
const merged = (target: unknown, patch: unknown): unknown => {
  if (typeof patch !== "object" || patch === null || Array.isArray(patch)) return patch
  const result: Record<string, unknown> = typeof target === "object" && target !== null && !Array.isArray(target)
    ? { ...target }
    : {}
  for (const [name, value] of Object.entries(patch)) {
    if (value === null) delete result[name]
    else result[name] = merged(result[name], value)
  }
  return result
}

const failure = (code: number, reason: string, message: string) => ({
  status: code,
  body: { kind: "Status", apiVersion: "v1", status: "Failure", message, reason, code }
})

const costOf = ({ metadata }: Thing): number =>
  Number(metadata.annotations?.["controller.kubernetes.io/pod-deletion-cost"] ?? 0)

const start = ({ deployment, run }: Options) => {
  let versions = 1
  let names = 0
  const deployments = new Map<string, Thing>()
  const pods = new Map<string, Thing>()

  const begin = async (pod: Thing): Promise<void> => {
    const words = await run(pod.spec.containers?.[0]?.image ?? "", pod.metadata.name)
    const terminated = { exitCode: 1, reason: "Error", message: words }
    pod.status = {
      phase: "Running",
      containerStatuses: [
        words === undefined
          ? { name: "node", restartCount: 0, state: { running: {} } }
          : {
            name: "node",
            restartCount: 1,
            state: { waiting: { reason: "CrashLoopBackOff" } },
            lastState: { terminated }
          }
      ]
    }
  }

  /** Scales the pods to the desired replica count. */
  const follow = (name: string): void => {
    const { replicas = 0, template } = deployments.get(name)?.spec ?? {}
    const hash = createHash("sha1").update(JSON.stringify(template ?? "")).digest("hex").slice(0, 10)
    const isOwn = ({ metadata }: Thing) =>
      metadata.ownerReferences?.some((owner) => owner.name.slice(0, -hash.length) === `${name}-`)
    const own = [...pods.values()].filter(isOwn)
    for (const pod of own.toSorted((a, b) => costOf(a) - costOf(b)).slice(0, Math.max(0, own.length - replicas))) {
      pods.delete(pod.metadata.name)
    }
    if (template === undefined) return
    for (let count = own.length; count < replicas; count++) {
      const pod: Thing = {
        metadata: {
          name: `${name}-${hash}-${++names}`,
          resourceVersion: "1",
          labels: { ...template.metadata.labels, "pod-template-hash": hash },
          ownerReferences: [{ kind: "ReplicaSet", name: `${name}-${hash}` }]
        },
        spec: template.spec
      }
      pods.set(pod.metadata.name, pod)
      void begin(pod)
    }
  }

  const write = (object: Thing): Thing => {
    const written = { ...object, metadata: { ...object.metadata, resourceVersion: String(++versions) } }
    deployments.set(written.metadata.name, written)
    follow(written.metadata.name)
    return written
  }
  write(deployment)

  const answer = (method: string, url: URL, body: Body) => {
    const [, kind = "", name = ""] = /\/namespaces\/test\/(pods|deployments)(?:\/([^/]+))?$/.exec(url.pathname) ?? []
    const all = kind === "pods" ? pods : deployments
    const found = all.get(name)
    if (method === "POST" && kind === "deployments") {
      const object = body as Thing
      return deployments.has(object.metadata.name)
        ? failure(409, "AlreadyExists", `deployments.apps "${object.metadata.name}" already exists`)
        : { status: 201, body: write(object) }
    }
    if (method === "GET" && name === "") {
      const wanted = (url.searchParams.get("labelSelector") ?? "").split(",").map((pair) => pair.split("="))
      const items = [...all.values()].filter(({ metadata }) =>
        wanted.every(([label = "", value]) => metadata.labels?.[label] === value)
      )
      return { status: 200, body: { kind: "List", items } }
    }
    if (found === undefined) return failure(404, "NotFound", `${kind} "${name}" not found`)
    if (method === "GET") return { status: 200, body: found }
    const based = body.metadata?.resourceVersion ?? body.preconditions?.resourceVersion
    if (based !== undefined && based !== found.metadata.resourceVersion) {
      return failure(
        409,
        "Conflict",
        `Operation cannot be fulfilled on ${kind} "${name}": the object has been modified`
      )
    }
    if (method === "DELETE") {
      all.delete(name)
      follow(name)
      return { status: 200, body: { kind: "Status", status: "Success" } }
    }
    const changed = merged(found, body) as Thing
    if (kind === "deployments") return { status: 200, body: write(changed) }
    Object.assign(found, changed)
    return { status: 200, body: found }
  }
  return { deployments, pods, answer }
}

export const make = (options: Options) =>
  Effect.acquireRelease(
    Effect.callback<{ readonly server: Server; readonly http: Http.Server }>((resume) => {
      const { answer, deployments, pods } = start(options)
      const server: Server = { port: 0, deployments, pods, asked: [], intercept: () => undefined }
      const http = Http.createServer((request, response) => {
        const parts: Array<Buffer> = []
        request.on("data", (part: Buffer) => parts.push(part)).on("end", () => {
          const { method = "", url = "" } = request
          server.asked.push(`${method} ${url}`)
          const text = Buffer.concat(parts).toString()
          const given = server.intercept(method, url)
          if (given === null) return
          const { body, status } = given ??
            answer(method, new URL(url, "http://kubernetes"), text === "" ? {} : JSON.parse(text))
          response.writeHead(status, { "content-type": "application/json" })
          response.end(typeof body === "string" ? body : JSON.stringify(body))
        })
      })
      http.listen(0, "127.0.0.1", () => {
        const { port } = http.address() as AddressInfo
        resume(Effect.succeed({ http, server: Object.assign(server, { port }) }))
      })
    }),
    ({ http }) =>
      Effect.callback<void>((resume) => {
        http.close(() => resume(Effect.void))
        http.closeAllConnections()
      })
  ).pipe(Effect.map(({ server }) => server))
