import { it } from "@effect/vitest"
import { scenarios } from "./Rescues.ts"

it.each(Object.entries(scenarios))("%s", (_, run) => run())
