/** Installs workerd for `run.sh`, which then cuts off the network. */
import * as Workerd from "./Workerd.ts"

Workerd.install()
