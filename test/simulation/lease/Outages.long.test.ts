import { expect, it } from "@effect/vitest"
import * as Outages from "./Outages.ts"

it.each(Outages.scenes.flatMap((only) => [1, 3].map((seed) => ({ only, seed }))))(
  "runs jobs and schedules only on the side with the lease through a $only, with seed $seed",
  (options) => expect(Outages.run(options)).toEqual([])
)
