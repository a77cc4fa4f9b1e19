/** The recorded cost of each task, in `test/costs.json`. Costs order and divide the work, and never fail a run. */
import * as Fs from "node:fs"
import * as Path from "node:path"

/** In seconds. */
export interface Cost {
  readonly wall: number
  readonly cpu: number
}

/** By task ID. */
export type Costs = Readonly<Record<string, Cost>>

const file = Path.resolve(import.meta.dirname, "../../costs.json")

export const recorded: Costs = JSON.parse(Fs.readFileSync(file, "utf8"))

export const sum = (costs: ReadonlyArray<Cost>): Cost =>
  costs.reduce((a, b) => ({ wall: a.wall + b.wall, cpu: a.cpu + b.cpu }), { wall: 0, cpu: 0 })

/** Updates the tasks that were measured, and drops those that are not among `ids`. */
export const record = (measured: Costs, ids: ReadonlyArray<string>): void => {
  const lines = ids.toSorted().flatMap((id) => {
    const cost = measured[id] ?? recorded[id]
    if (cost === undefined) return []
    return [`  ${JSON.stringify(id)}: { "wall": ${cost.wall.toFixed(1)}, "cpu": ${cost.cpu.toFixed(1)} }`]
  })
  Fs.writeFileSync(file, `{\n${lines.join(",\n")}\n}\n`)
}
