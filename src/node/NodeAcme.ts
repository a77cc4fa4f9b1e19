/** Starts obtaining and renewing TLS certificates through ACME. Loaded only on nodes that have ACME settings. */
import * as Effect from "effect/Effect"
import process from "node:process"
import * as RenewalLoop from "../platform/certificates/acme/RenewalLoop.ts"
import { defaultDirectory } from "../platform/config/AcmeSettings.ts"
import type { Acme } from "../platform/config/NodeConfig.ts"
import * as Network from "../platform/upgrade/sources/Network.ts"

export const start = ({ ca, directory = defaultDirectory, email }: Acme, adminDomain: string | undefined) =>
  RenewalLoop.run({ email, directory, ca, adminDomain, proxyEnv: Network.read(process.env).proxyEnv }).pipe(
    Effect.catchDefect((defect) => Effect.logError("certificate renewal loop crashed; restarting it", defect)),
    Effect.andThen(Effect.sleep("10 seconds")),
    Effect.forever,
    Effect.forkScoped
  )
