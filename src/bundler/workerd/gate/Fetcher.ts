/** A binding to another service in workerd. */

export interface Fetcher {
  fetch(input: Request | string, init?: RequestInit & { readonly cf?: object }): Promise<Response>
  scheduled(event: object): Promise<{ readonly outcome: string; readonly noRetry: boolean }>
}
