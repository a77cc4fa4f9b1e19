/** What a binding must do on every engine and under `TestFunctions`. Each case has its own keys. */
import * as transactions from "./transactions.ts"
import * as watches from "./watches.ts"

export const cases: typeof transactions.cases = { ...transactions.cases, ...watches.cases }
