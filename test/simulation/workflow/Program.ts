/** Generates workflows, and gives them their meaning in Effect, on any implementation of their steps. */
import { Effect } from "effect"
import { World } from "../../../src/testing/World.ts"

export type Node =
  /** It dies in its first `defects` tries, and then fails in its first `failures` attempts. */
  | {
    readonly type: "act"
    readonly name: string
    readonly ms: number
    readonly defects: number
    readonly failures: number
  }
  | { readonly type: "sleep" | "pause"; readonly name: string; readonly ms: number }
  | { readonly type: "signal"; readonly name: string }
  | { readonly type: "child"; readonly name: string; readonly body: Node }
  | { readonly type: "retry" | "twice"; readonly body: Node }
  | { readonly type: "timeout"; readonly ms: number; readonly body: Node }
  | {
    readonly type: "then" | "all" | "race" | "raceAll" | "catch" | "ensuring" | "undo"
    readonly name: string
    readonly first: Node
    readonly second: Node
  }

export type Act = Extract<Node, { type: "act" }>

export interface Program {
  readonly body: Node
  /** Signals and the cancellation, in the order of their times. */
  readonly inputs: ReadonlyArray<{ readonly name: string; readonly at: number }>
}

const pairs = ["then", "then", "then", "all", "all", "race", "raceAll", "catch", "ensuring", "undo", "undo"] as const

/** `isPlain` leaves out what promises lack. */
export const generate = (seed: number, isPlain = false): Program => {
  const world = new World({ seed })
  const below = (limit: number) => Math.floor(world.random() * limit)
  const time = () => (20 + below(400)) * 1000
  const inputs: Array<Program["inputs"][number]> = []
  let count = 0

  const act = (failures: number): Act => ({
    type: "act",
    // Repeated names must be told apart.
    name: below(4) === 0 ? "same" : `a${count++}`,
    ms: time(),
    defects: below(8) === 0 ? 1 + below(2) : 0,
    failures
  })
  const leaf = (isChild: boolean): Node => {
    const name = `n${count++}`
    const kind = below(isChild ? 7 : 9)
    if (kind < 4) return act(below(5) === 0 ? 9 : 0)
    if (kind === 4) return { type: "retry", body: act(below(4)) }
    if (kind < 7) return { type: kind === 5 || isPlain ? "sleep" : "pause", name, ms: time() }
    inputs.push({ name, at: 2 * time() })
    return { type: "signal", name }
  }
  const grow = (size: number, isChild: boolean): Node => {
    if (size <= 1) return leaf(isChild)
    const name = `n${count++}`
    const kind = below(pairs.length + (isPlain ? 1 : 3))
    if (kind === pairs.length) return { type: "twice", body: grow(size >> 1, isChild) }
    if (kind === pairs.length + 1) return { type: "timeout", ms: time(), body: grow(size - 1, isChild) }
    if (kind > pairs.length) return { type: "child", name, body: grow(size - 1, true) }

    const type = pairs[kind] ?? "then"
    if (type === "undo" && isPlain) {
      return {
        type: "then",
        name,
        first: { type, name, first: act(0), second: act(0) },
        second: grow(size - 1, isChild)
      }
    }
    const isCleanup = type === "undo" || type === "ensuring"
    const left = isCleanup ? size - 1 : 1 + below(size - 1)
    const cleanup = (): Node =>
      below(3) > 0 ? act(0) : { type: "then", name, first: { type: "sleep", name, ms: time() }, second: act(0) }
    return { type, name, first: grow(left, isChild), second: isCleanup ? cleanup() : grow(size - left, isChild) }
  }

  const first = grow(2 + below(6), false)
  // Each program is replayed at least once, and may then fail.
  const last: Node = {
    type: "then",
    name: "",
    first: { type: "sleep", name: "end", ms: time() },
    second: act(below(3) === 0 ? 9 : 0)
  }
  if (below(4) === 0) inputs.push({ name: "cancel", at: 2 * time() })
  return { body: { type: "then", name: "", first, second: last }, inputs: inputs.sort((a, b) => a.at - b.at) }
}

export type Step<R> = Effect.Effect<string, string, R>

/** `path` is different for each use of a node. */
export interface Steps<R> {
  readonly act: (node: Act, path: string) => Step<R>
  readonly retry: (step: Step<R>) => Step<R>
  readonly sleep: (name: string, ms: number) => Effect.Effect<void, never, R>
  readonly signal: (name: string) => Step<R>
  readonly child: (body: Node, path: string) => Step<R>
  readonly raceAll: (name: string, first: Step<R>, second: Step<R>) => Step<R>
  readonly undo: (step: Step<R>, undo: Effect.Effect<void, never, R>) => Step<R>
}

/** The result describes the path that the program has taken, and the order in which its branches have gone on. */
export const toEffect = <R>(node: Node, steps: Steps<R>, path: string): Step<R> =>
  Effect.suspend(() => interpret(node, { ...steps, turns: 0 }, path))

const interpret = <R>(node: Node, steps: Steps<R> & { turns: number }, path: string): Step<R> => {
  const of = (inner: Node, turn: string): Step<R> =>
    Effect.map(interpret(inner, steps, path + turn), (value) => `${value}@${steps.turns++}`)
  const join = (parts: ReadonlyArray<string>) => `(${parts.join(" ")})`
  switch (node.type) {
    case "act":
      return steps.act(node, path)
    case "sleep":
      return Effect.as(steps.sleep(node.name, node.ms), node.name)
    case "pause":
      return Effect.as(Effect.sleep(node.ms), node.name)
    case "signal":
      return steps.signal(node.name)
    case "child":
      return steps.child(node.body, `${path}c`)
    case "retry":
      return steps.retry(of(node.body, ""))
    case "twice":
      return Effect.map(Effect.all([of(node.body, "x"), of(node.body, "y")]), join)
    case "timeout":
      return Effect.timeoutOrElse(of(node.body, ""), { duration: node.ms, orElse: () => Effect.succeed("timeout") })
    default:
      break
  }

  const first = of(node.first, "0")
  const second = of(node.second, "1")
  switch (node.type) {
    case "then":
      return Effect.map(Effect.all([first, second]), join)
    case "all":
      return Effect.map(Effect.all([first, second], { concurrency: 2 }), join)
    case "race":
      return Effect.race(first, second)
    case "raceAll":
      return steps.raceAll(node.name, first, second)
    case "catch":
      return Effect.catch(first, (error) => Effect.map(second, (value) => join([error, value])))
    case "ensuring":
      return Effect.ensuring(first, Effect.orDie(second))
    case "undo":
      return steps.undo(first, Effect.asVoid(Effect.orDie(second)))
  }
}
