/** Installs the packages of `waits` for `run.sh`, which then cuts off the network. */
import * as Corpus from "../../../system/packages/Corpus.ts"
import * as Sources from "./Sources.ts"
import * as Wrangler from "./Wrangler.ts"

Corpus.subset(Sources.packages)
Wrangler.install()
