/** Stands in for encryption in tests that only store and compare sealed values. */
import { Sealed } from "../../../src/platform/secrets/Sealing.ts"

export const seal = (text: string): Sealed => Sealed.make(`${"0".repeat(16)}:${btoa(text.padEnd(36))}`)
