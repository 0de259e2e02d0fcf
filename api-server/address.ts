import { bracketed } from '../lib/http/host.ts'
export interface Address {
  readonly host: string
  readonly port: number
}

/** `127.0.0.1:6443`, `[::1]:6443`, `localhost:0`; undefined for any other form. */
export function parseAddress(text: string): Address | undefined {
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([^:[\]\s]+)):(\d{1,5})$/.exec(text)
  const host = match?.[1] ?? match?.[2]
  const port = Number(match?.[3])
  return host === undefined || port > 65_535 ? undefined : { host, port }
}

export function addressText({ host, port }: Address): string {
  return `${bracketed(host)}:${port}`
}

export function parseListen(listen: string): Address {
  const address = parseAddress(listen)
  if (address === undefined)
    throw new Error(`cannot listen on "${listen}": expected HOST:PORT, for example 127.0.0.1:6443`)
  return address
}
