/** `shoal machine set` and `unset`: change settings on every machine. */
import * as Effect from "effect/Effect"
import * as NodeCipher from "../../library/member/NodeCipher.ts"
import * as NodeSettings from "../../platform/config/NodeSettings.ts"
import { type Key, settings } from "../../platform/config/SettingTable.ts"
import { perMachine } from "../../platform/config/SharedSettings.ts"
import { usage } from "../Failure.ts"
import * as Cluster from "../machine/Cluster.ts"
import type * as MachinePlan from "../machine/MachinePlan.ts"
import * as Rolling from "../machine/Rolling.ts"
import * as Inspect from "./Inspect.ts"
import { configuration } from "./Up.ts"

/** These describe one machine. A login also depends on `http`. */
const isFixed = (flag: string): boolean => [...perMachine, "http", "data-dir", "key", "key-file"].includes(flag)

const apply = Effect.fnUntraced(
  function*(flags: Rolling.Flags, request: MachinePlan.Request) {
    const { cluster, fleet, skipped, targets } = yield* Cluster.step(
      flags,
      "inspect the machines",
      Rolling.inspect(flags)
    )
    const planned = yield* Effect.forEach(targets, (target) => Rolling.replan(target, request))
    // A machine that is not settled may have the settings already, from a run that was interrupted.
    const changes = planned.filter(({ own, plan }) => plan.isChanged || !own.isSettled)
    yield* Rolling.run(fleet, changes)
    if (!flags.dryRun) yield* cluster.publish
    const names = changes.map(({ machine }) => machine.name).join(", ")
    const text = changes.length === 0
      ? "nothing to change"
      : flags.dryRun
      ? `would restart ${names}; nothing was changed`
      : `changed ${names}`
    const machines = changes.map((change) => ({ name: change.machine.name, changes: Rolling.describe(change) }))
    const rest = skipped.length === 0 ? "" : `; run this command again for ${skipped.join(", ")}`
    yield* Inspect.report(flags, { dryRun: flags.dryRun, machines, skipped }, text + rest)
  },
  Effect.scoped,
  Effect.provide(NodeCipher.layer)
)

/** Ignores SHOAL_* variables, which could change a cluster by accident. */
export const set = Effect.fn("MachineSet.set")(
  function*(flags: Rolling.Flags & NodeSettings.Flags & { readonly config: string | undefined }) {
    const file = yield* configuration(flags.config)
    const fixed = Object.keys(file?.values ?? {}).find(isFixed)
    if (fixed !== undefined) return yield* usage(`${file?.path}: "${fixed}" cannot be set for all machines`)
    if (!(Object.keys(settings) as Array<Key>).some((key) => NodeSettings.isGiven({ flags, env: {}, file }, key))) {
      return yield* usage("specify a setting, such as --admin-domain admin.example.com")
    }
    yield* apply(flags, { flags, file })
  }
)

export const unset = Effect.fn("MachineSet.unset")(
  function*(flags: Rolling.Flags & { readonly names: ReadonlyArray<string> }) {
    if (flags.names.length === 0) return yield* usage("specify a setting, such as admin-domain or grant=shop")
    for (const [name = ""] of flags.names.map((each) => each.split("="))) {
      if (Object.values(settings).some(({ flag }) => flag === name) && (name === "tag" || !isFixed(name))) continue
      return yield* usage(`"${name}" is not a setting that machines share; see \`shoal machine set --help\``)
    }
    yield* apply(flags, { unset: flags.names })
  }
)
