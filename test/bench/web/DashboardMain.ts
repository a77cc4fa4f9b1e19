/** Checks whether an open dashboard leaks node memory: `npm run bench -- dashboard [MINUTES]` (default: 10). */
import process from "node:process"
import * as OpenPage from "../../system/browser/OpenPage.ts"

const measured = await OpenPage.measure(Number(process.argv[2] ?? 10))
const ratio = measured.after / measured.before
console.log(JSON.stringify({ ...measured, ratio }))
process.exitCode = ratio > OpenPage.most ? 1 : 0
