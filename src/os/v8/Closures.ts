/** Keeps per-call closures out of V8's old generation. PURE. */

/** Wraps a function literal that is assigned to a property. V8 takes such a literal for a method, and allocates it in
 * the old generation until the code is fully optimized. Everything that it references, such as a call and its body,
 * would then survive until the next full garbage collection. */
export const young = <A>(closure: A): A => closure
