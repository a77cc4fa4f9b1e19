/** The layers of the health checks. There are three, because peers can probe a node before its other features have
 * started, and the continuous checks start last. Only the node's checks of itself are loaded at startup. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Background from "../../library/actor/Background.ts"
import type * as Schemas from "../api/Schemas.ts"
import * as Lazy from "../lazy/Lazy.ts"
import { Examiner } from "../upgrade/UpgradeGate.ts"
import * as Activity from "./activity/Activity.ts"
import type { Options } from "./doctor/Doctor.ts"
import * as Inbox from "./doctor/Inbox.ts"
import * as SelfCheck from "./doctor/SelfCheck.ts"

export class Doctor extends Context.Service<Doctor, {
  /** Runs every check of `shoal doctor`. */
  readonly checkup: Effect.Effect<Schemas.Checkup>
}>()("shoal/health/Doctor") {}

const withChangeCheck = Lazy.fromImport(() => import("./doctor/ChangeCheck.ts"))
const withDoctor = Lazy.fromImport(() => import("./doctor/Doctor.ts"))
const withWatch = Lazy.fromImport(() => import("./doctor/Watch.ts"))
const withEvaluation = Lazy.fromImport(() => import("./doctor/Evaluation.ts"))

/** Provides the checks of this node and of rolling changes, the functions' records, and the inbox for other nodes' reports. */
export const layer = Layer.mergeAll(
  Layer.effect(SelfCheck.SelfCheck, SelfCheck.make),
  Inbox.layer,
  Lazy.layer(Examiner, withChangeCheck((_) => _.make), (use) => use(Effect.succeed))
).pipe(Layer.provideMerge(Activity.layer))

export const layerDoctor = (options: Options) =>
  Lazy.layer(Doctor, withDoctor((_) => _.make(options)), (use) => ({ checkup: use((_) => _.checkup) }))

/** Starts the continuous checks and alerts after a pause. Only the master loads the evaluation. */
export const layerWatch = Layer.effectDiscard(
  Background.fork("health watch", Effect.delay(withWatch(({ run }) => run(withEvaluation((_) => _.make))), "5 seconds"))
)
