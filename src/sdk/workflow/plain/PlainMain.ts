/** The code that a deploy adds to a function with `workflows` or `queues`. It imports nothing from Effect. */
import * as JobHeaders from "../../../contract/protocol/JobHeaders.ts"
import * as KvNames from "../../../contract/protocol/KvNames.ts"
import * as RouterLink from "../../../contract/protocol/RouterLink.ts"
import * as WorkflowJob from "../../../contract/protocol/WorkflowJob.ts"
import * as Enqueue from "../../Enqueue.ts"
import type { Context } from "../../Handler.ts"
import type { Transactional } from "../../kv/Namespace.ts"
import * as Adapter from "../../router/Adapter.ts"
import * as Delivery from "../Delivery.ts"
import { Executions } from "../Executions.ts"
import * as Inline from "../Inline.ts"
import { Abandoned } from "../Ledger.ts"
import * as Messages from "../Messages.ts"
import * as Binding from "./Binding.ts"
import * as Declared from "./Declared.ts"
import * as Queues from "./Queues.ts"
import * as Replay from "./Replay.ts"
import type { MessageBatch } from "./Workflows.ts"

export * from "./index.ts"

interface Router {
  readonly fetch: (request: Request, env: object, context: Context) => Promise<unknown>
}

export interface Prepared {
  /** The workflows and queues, by the names of their bindings. */
  readonly bindings: Readonly<Record<string, object>>
  /** Adds the bindings to a router's `env`, and handles their jobs with the exports of its `modules`. */
  readonly wrap: <R extends Router>(
    router: R,
    modules: ReadonlyArray<Promise<unknown>>,
    envOf?: () => object
  ) => Promise<R>
}

/** One of the function's own workflows. */
interface Own {
  readonly exported: string
  readonly executions: Executions
}

/** The code of a function that has had a call. */
interface Code {
  readonly modules: ReadonlyArray<unknown>
  readonly envOf: () => object
}

interface Call {
  readonly env: object
  readonly context: Context
}

/** The binding of another function's workflow makes sure once that both use the same namespace. */
const makeCheck = (executions: Executions, owner: string, workflow: string): () => Promise<void> => {
  let isKnown = false
  return async () => {
    isKnown ||= (await executions.kv.get(executions.keys.handlers))?.includes(JSON.stringify(workflow)) === true
    if (isKnown) return
    throw new Error(
      `${owner} does not run the workflow ${workflow}: deploy it, with the same "class", "name" and "store"`
    )
  }
}

const findExport = (modules: ReadonlyArray<unknown>, name: string, method: string): unknown =>
  modules.map((module) => Adapter.exportOf(module, name))
    .find((each) => Adapter.methodOf(each, method) ?? Adapter.methodOf(Adapter.fieldOf(each, "prototype"), method))

/** Calls a method of an object, or of a new instance of a class. */
const invoke = (owner: unknown, method: string, { context, env }: Call, ...values: ReadonlyArray<unknown>): unknown => {
  const isClass = Adapter.methodOf(Adapter.fieldOf(owner, "prototype"), method) !== undefined
  const self: unknown = isClass && Adapter.isFunction(owner) ? Reflect.construct(owner, [context, env]) : owner
  return Adapter.methodOf(self, method)?.(...values)
}

const makeReplay =
  (own: Own | undefined, modules: ReadonlyArray<unknown>, call: Call): Delivery.Job["replay"] => (ledger) => {
    if (own === undefined) {
      throw new Abandoned(
        `the live version has no workflow ${ledger.options.address.workflow}: deploy one, or cancel with --force`
      )
    }
    return Replay.run(
      (event, step) => invoke(findExport(modules, own.exported, "run"), "run", call, event, step),
      ledger
    )
  }

const runWorkflow = async (
  workflows: ReadonlyMap<string, Own>,
  modules: ReadonlyArray<unknown>,
  call: Call & { readonly request: Request }
): Promise<Response> => {
  const message = Messages.decode(await call.request.text())
  const { callId: id, deadline, signal } = call.context
  const own = workflows.get(message?.workflow ?? "")
  // A job for a workflow that the version lacks still records that problem.
  const [first] = workflows.values()
  const replay = makeReplay(own, modules, call)

  const executions = (own ?? first)?.executions
  if (executions !== undefined) await Delivery.handle({ executions, message, id, deadline, signal, replay })
  return new Response(null, { status: 204, headers: { [WorkflowJob.handledHeader]: "1" } })
}

/** A message is acknowledged only after the work that its handler has passed to `waitUntil`. */
const consumeBatch = async (consumer: unknown, call: Call, batch: MessageBatch): Promise<void> => {
  const pending: Array<unknown> = []
  const own = { waitUntil: (work: unknown) => void pending.push(work), passThroughOnException: () => {} }
  const context = new Proxy(call.context, {
    get: (target, name) => Reflect.get(Object.hasOwn(own, name) ? own : target, name)
  })
  await invoke(consumer, "queue", { ...call, context }, batch, call.env, context)
  await Promise.all(pending)
}

/** Returns the workflows' bindings, and those workflows that the function runs itself. */
const openWorkflows = (
  workflows: NonNullable<Declared.Declared["workflows"]>,
  { cancel, enqueue }: ReturnType<typeof Enqueue.connect>,
  findCode: () => Code | undefined
): { readonly bindings: Record<string, object>; readonly own: ReadonlyMap<string, Own> } => {
  const { name: self, version }: RouterLink.Instance = Reflect.get(process, RouterLink.instance)()
  const stores: Readonly<Record<string, Transactional>> = Reflect.get(process, RouterLink.bindings)?.("pristine") ?? {}
  const opened = new Map<string, Executions>()
  const own = new Map<string, Own>()
  const bindings: Record<string, object> = {}
  const startInline = Inline.make((workflow) => {
    const code = findCode()
    return code && ((context) => makeReplay(own.get(workflow), code.modules, { context, env: code.envOf() }))
  })

  for (const [binding, workflow] of Object.entries(workflows)) {
    const { class: exported, name = exported, store = Declared.bindingOf(workflow) } = workflow
    const kv = stores[store]
    // The deploy has resolved the other function's name for a preview or an environment.
    const owner = workflow.function === undefined
      ? self
      : KvNames.findNamespace(process.env, Declared.bindingOf(workflow))?.slice(KvNames.workflowPrefix.length)
    if (kv === undefined || owner === undefined) {
      throw new Error(`${binding} needs its key-value binding, and nodes on Shoal 0.12.0`)
    }

    const options = {
      name: owner,
      namespace: KvNames.findNamespace(process.env, store),
      kv,
      enqueue,
      cancel,
      now: () => Date.now(),
      startInline: owner === self ? startInline : undefined
    }
    const executions = opened.getOrInsertComputed(`${owner} ${store}`, () => new Executions(options))
    if (owner === self) own.set(name, { exported, executions })
    const isTrusted = owner === self || version === undefined
    bindings[binding] = Binding.make(
      executions,
      name,
      isTrusted ? () => Promise.resolve() : makeCheck(executions, owner, name)
    )
  }
  return { bindings, own }
}

/** Call it before the function's modules load, because a Worker's globals replace `fetch`. */
export const prepare = ({ queues = {}, workflows = {} }: Declared.Declared): Prepared => {
  const queue = Enqueue.connect({ ...Enqueue.own, fetch: globalThis.fetch })
  const { enqueue } = queue
  const { name: self, version }: RouterLink.Instance = Reflect.get(process, RouterLink.instance)()
  let code: Code | undefined
  const { bindings, own } = openWorkflows(workflows, queue, () => code)
  const { consumers = {}, producers = {} } = queues
  for (const [binding, producer] of Object.entries(producers)) {
    bindings[binding] = Queues.makeProducer(enqueue, producer.function ?? self, producer)
  }

  const wrap: Prepared["wrap"] = async (router, imports, envOf) => {
    // The router has reported the modules that failed to load.
    const modules = (await Promise.allSettled(imports)).map((each) => each.status === "fulfilled" ? each.value : {})
    const consumer = findExport(modules, "default", "queue")
    if (consumer === undefined && Object.keys(consumers).length > 0) {
      throw new Error(`the function consumes a queue, so its default export needs a queue() method`)
    }
    await Promise.all(
      own.entries().map(async ([name, { executions, exported }]) => {
        if (findExport(modules, exported, "run") === undefined) {
          throw new Error(`the workflow ${name} needs an exported class ${exported} with a run() method`)
        }
        if (version !== undefined) await Delivery.register(executions, version, name)
      })
    )

    const envs = new WeakMap<object, object>()
    const fetch: Router["fetch"] = async (request, given, context) => {
      const env = envs.getOrInsertComputed(given, () => ({ ...given, ...bindings }))
      code ??= { modules, envOf: envOf ?? (() => env) }
      const attempt = request.headers.get(JobHeaders.attempt)
      const path = attempt === null ? "" : new URL(request.url).pathname.replace(/^\/function\/[^/]+/, "")
      if (path !== Queues.path && (path !== WorkflowJob.path || own.size === 0)) {
        return router.fetch(request, env, context)
      }

      const call = { request, context, env: envOf?.() ?? env }
      if (path === WorkflowJob.path) return runWorkflow(own, modules, call)
      return Queues.consume({
        envelope: await request.json() as Queues.Envelope,
        attempt: Number(attempt),
        consumers,
        handle: (batch) => consumeBatch(consumer, call, batch),
        resend: (envelope, delayMs) =>
          enqueue(self, envelope, { path, delayMs, idempotencyKey: `queue/${context.callId}` })
      })
    }
    return { ...router, fetch }
  }
  return { bindings, wrap }
}
