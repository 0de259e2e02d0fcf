/** Parses and formats resolv.conf(5). Pure. */
import { isIP } from 'node:net'

export interface ResolvConf {
  readonly nameservers: readonly string[]
  readonly searches: readonly string[]
  /** Values by option name; a flag such as `rotate` has the empty string. */
  readonly options: ReadonlyMap<string, string>
}

/** `nameserver` and `options` lines accumulate; the last `search` or `domain` line wins. */
export function parseResolvConf(text: string): ResolvConf {
  const nameservers = new Set<string>()
  const options = new Map<string, string>()
  let searches: string[] = []
  for (const line of text.split('\n')) {
    const [content = ''] = line.split(/[#;]/, 1)
    const [keyword, ...values] = content.trim().split(/\s+/)
    const [first = ''] = values
    if (keyword === 'nameserver' && isIP(first) > 0) nameservers.add(first)
    if (keyword === 'search' || keyword === 'domain')
      searches = values.map((domain) => domain.replace(/\.$/, '')).filter((domain) => domain !== '')
    if (keyword !== 'options') continue
    for (const option of values) {
      const [name = '', value = ''] = option.split(':', 2)
      options.set(name, value)
    }
  }
  return { nameservers: [...nameservers], searches, options }
}

export function formatResolvConf({ nameservers, searches, options }: ResolvConf): string {
  const settings = [...options].map(([name, value]) => (value === '' ? name : `${name}:${value}`))
  return [
    ...(searches.length > 0 ? [`search ${searches.join(' ')}\n`] : []),
    ...nameservers.map((server) => `nameserver ${server}\n`),
    ...(settings.length > 0 ? [`options ${settings.join(' ')}\n`] : []),
  ].join('')
}
