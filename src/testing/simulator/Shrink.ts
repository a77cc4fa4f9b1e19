/** Minimizes a failing plan by shortening it and removing actions, members and network faults. A change is kept only
 * if the plan still fails. PURE. */
import * as Plan from "./Plan.ts"

export interface ShrinkResult {
  readonly plan: Plan.Plan
  readonly tries: number
}

const keep = (nodes: ReadonlyArray<number>, below: number): Array<number> => nodes.filter((node) => node < below)

/** Restricts an action to members whose index is less than `below`. Returns `undefined` if no members remain. */
const restrict = (action: Plan.Action, below: number): Plan.Action | undefined => {
  switch (action._tag) {
    case "Heal":
    case "Loss":
      return action
    case "Broadcast":
    case "SetMeta":
      return action.node < below ? action : undefined
    case "Partition":
      return { ...action, groups: action.groups.map((group) => keep(group, below)) }
    case "Cut":
      return { ...action, from: keep(action.from, below), to: keep(action.to, below) }
    case "Start":
    case "Restart":
    case "Rejoin": {
      const nodes = keep(action.nodes, below)
      return nodes.length === 0 ? undefined : { ...action, nodes, seeds: keep(action.seeds, below) }
    }
    default: {
      const nodes = keep(action.nodes, below)
      return nodes.length === 0 ? undefined : { ...action, nodes }
    }
  }
}

const withMembers = (plan: Plan.Plan, most: number): Plan.Plan => ({
  ...plan,
  nodes: Math.min(plan.nodes, most),
  anomalous: keep(plan.anomalous, most),
  actions: plan.actions.flatMap((action) => restrict(action, most) ?? [])
})

/** Yields smaller variants of a plan, biggest reductions first. */
const smaller = function*(plan: Plan.Plan): Generator<Plan.Plan> {
  const { actions, network } = plan
  for (let size = actions.length; size >= 1; size = Math.floor(size / 2)) {
    for (let from = 0; from < actions.length; from += size) {
      yield { ...plan, actions: actions.filter((_, i) => i < from || i >= from + size) }
    }
  }
  const members = Plan.size(plan)
  for (const most of [2, Math.floor(members / 2), Math.floor(members * 0.75), members - 1]) {
    if (most >= 2 && most < members) yield withMembers(plan, most)
  }
  const last = Math.max(0, ...actions.map(({ at }) => at)) + 1000
  for (const duration of [last, plan.duration / 2, plan.duration * 0.8]) {
    if (Math.ceil(duration) < plan.duration) yield { ...plan, duration: Math.ceil(duration) }
  }
  for (const field of ["loss", "duplicate", "reorder", "ttl", "bandwidth", "mtu"] as const) {
    if (network[field] !== 0) yield { ...plan, network: { ...network, [field]: 0 } }
  }
  for (const [index, action] of actions.entries()) {
    if ("nodes" in action && action.nodes.length > 1) {
      for (const node of action.nodes) {
        const nodes = action.nodes.filter((other) => other !== node)
        yield { ...plan, actions: actions.map((other, i) => i === index ? { ...action, nodes } : other) }
      }
    }
  }
}

/** Shrinks the plan greedily until no smaller plan fails, or until it has tried `budget` candidates (300 by
 * default). */
export const shrink = (
  plan: Plan.Plan,
  options: { readonly fails: (plan: Plan.Plan) => boolean; readonly budget?: number | undefined }
): ShrinkResult => {
  const budget = options.budget ?? 300
  let best = plan
  let tries = 0
  for (let again = true; again && tries < budget;) {
    again = false
    for (const candidate of smaller(best)) {
      if (tries >= budget) break
      if (Plan.problem(candidate) !== undefined) continue
      tries++
      if (!options.fails(candidate)) continue
      best = candidate
      again = true
      break
    }
  }
  return { plan: best, tries }
}
