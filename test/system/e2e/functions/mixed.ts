/** Responds normally, or loops forever on request. */
export default (request: Request): Response => {
  while (new URL(request.url).searchParams.has("spin"));
  return new Response("fine\n")
}
