/** Translates a Worker's workflows and queues. */
import type * as Declared from "../../sdk/workflow/plain/Declared.ts"
import type { Draft } from "./Draft.ts"
import { because, type Setting } from "./Setting.ts"

export const isFlow = (key: string): boolean => key === "workflows" || key === "queues"

const numberOf = (setting: Setting): number | undefined => setting.exists ? Number(setting.use()) : undefined

/** `worker` is the Worker's own name. */
export const addWorkflows = (draft: Draft, setting: Setting, worker: string | undefined): void => {
  const workflows = setting.list().map((each): [string, Declared.Workflow] => {
    const [binding = "", name, exported = "", script] = ["binding", "name", "class_name", "script_name"].map((key) =>
      each.at(key).text()
    )
    each.ignore(because.account, "limits remote")
    return [binding, { class: exported, name, function: script === worker ? undefined : script }]
  })
  if (workflows.length === 0) return
  draft.fields.workflows = Object.fromEntries(workflows)
  draft.note("changed", setting, "starts without Cloudflare's instances, and a step's result can have 256 KiB")
}

export const addQueues = (draft: Draft, setting: Setting): void => {
  const consumers = new Map(
    setting.at("consumers").list().flatMap((each): Array<[string, Declared.Consumer]> => {
      if (each.at("type").is("http_pull")) {
        draft.drop(each, "Shoal has no pull consumers")
        return []
      }
      each.at("type").is("worker")
      each.ignore("each batch has one message", "max_batch_size max_batch_timeout")
      const [retries, retryDelaySeconds] = ["max_retries", "retry_delay"].map((key) => numberOf(each.at(key)))
      return [[each.at("queue").text() ?? "", {
        retries,
        retryDelaySeconds,
        deadLetterQueue: each.at("dead_letter_queue").text()
      }]]
    })
  )
  const producers = setting.at("producers").list().map((each): [string, Declared.Producer] => {
    const queue = each.at("queue").text() ?? ""
    each.ignore(because.local, "remote")
    if (!consumers.has(queue)) {
      draft.note("todo", each, `set its "function" under "queues" to the one that consumes ${queue}`)
    }
    return [each.at("binding").text() ?? "", { queue, delaySeconds: numberOf(each.at("delivery_delay")) }]
  })
  if (consumers.size + producers.length === 0) return
  draft.fields.queues = { producers: Object.fromEntries(producers), consumers: Object.fromEntries(consumers) }
  if (consumers.size > 0) draft.note("changed", setting, "each message is a job, so queue() gets batches of one")
}
