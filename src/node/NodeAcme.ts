/** Starts obtaining and renewing TLS certificates through ACME. Loaded only on nodes that have ACME settings. */
import process from "node:process"
import * as Background from "../library/actor/Background.ts"
import * as RenewalLoop from "../platform/certificates/acme/RenewalLoop.ts"
import { defaultDirectory } from "../platform/config/AcmeSettings.ts"
import type { Acme } from "../platform/config/NodeConfig.ts"
import * as Network from "../platform/upgrade/sources/Network.ts"

export const start = ({ ca, directory = defaultDirectory, email }: Acme, adminDomain: string | undefined) =>
  Background.fork(
    "certificate renewal",
    RenewalLoop.run({ email, directory, ca, adminDomain, proxyEnv: Network.read(process.env).proxyEnv })
  )
