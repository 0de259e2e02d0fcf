/** Splits the output of iptables-save into chains. Pure. */

export interface SavedChain {
  /** `-` for a chain that is not built in. */
  readonly policy: string
  readonly rules: string[]
}
export type SavedChains = ReadonlyMap<string, SavedChain>

export function chainsIn(saved: string, table: string): SavedChains {
  const chains = new Map<string, SavedChain>()
  let current = ''
  for (const line of saved.split('\n')) {
    if (line.startsWith('*')) current = line.slice(1)
    if (current !== table) continue
    const [first = '', second = '', ...rest] = line.split(' ')
    if (first.startsWith(':')) chains.set(first.slice(1), { policy: second, rules: [] })
    if (first === '-A') chains.get(second)?.rules.push(rest.join(' ').replaceAll('/32 ', ' '))
  }
  return chains
}
