/** Matches a packet against the `filter` table in the output of iptables-save, which includes ufw's rules. Pure. */
import { chainsIn } from '../../network/firewall.ts'
import { type Chain, type Match, matchLink, matchSource, negate, type Packet, type Rule } from './chains.ts'

const VERDICTS: Readonly<Record<string, Rule['verdict']>> = {
  ACCEPT: 'accept',
  DROP: 'drop',
  REJECT: 'drop',
  RETURN: 'return',
  // These hand the decision to a program or to a later packet.
  NFQUEUE: 'accept',
  SYNPROXY: 'accept',
}

export function matchIptables(saved: string, packet: Packet): ReadonlyMap<string, Chain> {
  const chains = new Map<string, Chain>()
  for (const [name, chain] of chainsIn(saved, 'filter')) {
    const policy = chain.policy === 'DROP' ? 'drop' : 'accept'
    const rules = chain.rules.map((rule) => matchRule(rule, packet))
    chains.set(name, { policy, rules })
  }
  return chains
}

/** A target such as LOG becomes a jump to an empty chain. */
function matchRule(text: string, packet: Packet): Rule {
  const words = text
    .replaceAll('\\"', '')
    .replaceAll(/"[^"]*"/g, 'text')
    .split(' ')
  const matches: Match[] = []
  for (const [index, option] of words.entries()) {
    const value = words[index + 1] ?? ''
    if (option === '-j') return { matches, verdict: VERDICTS[value] ?? 'jump', target: value }
    if (option === '-g') return { matches, verdict: 'goto', target: value }
    if (!option.startsWith('-')) continue
    const match = matchOption(option, value, packet)
    matches.push(words[index - 1] === '!' ? negate(match) : match)
  }
  return { matches, verdict: 'continue' }
}

function matchOption(option: string, value: string, packet: Packet): Match {
  switch (option) {
    case '-m':
      return ['tcp', 'multiport', 'conntrack', 'state', 'comment'].includes(value) ? true : undefined
    case '--comment':
      return true
    case '-p':
      return value === 'tcp' || value === '6'
    case '-i':
      return matchLink(value, packet)
    case '-s':
      return matchSource(value, packet)
    case '--state':
    case '--ctstate':
      return value.split(',').includes('NEW')
    case '--dport':
    case '--dports':
      return value.split(',').some((range) => {
        const [first, last = first] = range.split(':')
        return Number(first) <= packet.port && packet.port <= Number(last)
      })
    default:
      return undefined
  }
}
