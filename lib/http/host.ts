/** Encloses an IPv6 address in brackets, as a URL or HOST:PORT requires. Other hosts are unchanged. */
export function bracketed(host: string): string {
  return host.includes(':') && !host.startsWith('[') ? `[${host}]` : host
}
