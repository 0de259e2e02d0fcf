/** Matches a packet against the `filter` table in the output of iptables-save, which includes ufw's rules. Pure. */

import {
  type Chain,
  type Match,
  matchLink,
  matchProtocol,
  matchSource,
  negate,
  type Packet,
  type Rule,
} from './chains.ts'
import { chainsIn } from './iptables-save.ts'

const VERDICTS: Readonly<Record<string, Rule['verdict']>> = {
  ACCEPT: 'accept',
  DROP: 'drop',
  REJECT: 'drop',
  RETURN: 'return',
  // These hand the decision to a program or to a later packet.
  NFQUEUE: 'accept',
  SYNPROXY: 'accept',
}
const PORT_OPTIONS = ['--dport', '--dports', '--ports', '--ctorigdstport']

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
  const namesPort = words.some((word) => PORT_OPTIONS.includes(word))
  const matches: Match[] = []
  for (const [index, option] of words.entries()) {
    const value = words[index + 1] ?? ''
    if (option === '-j') return { matches, namesPort, verdict: VERDICTS[value] ?? 'jump', target: value }
    if (option === '-g') return { matches, namesPort, verdict: 'goto', target: value }
    if (!option.startsWith('-')) continue
    const match = matchOption(option, value, packet)
    matches.push(words[index - 1] === '!' ? negate(match) : match)
  }
  return { matches, namesPort, verdict: 'continue' }
}

function matchOption(option: string, value: string, packet: Packet): Match {
  switch (option) {
    case '-m':
      return ['tcp', 'udp', 'multiport', 'conntrack', 'state', 'comment'].includes(value) ? true : undefined
    case '--comment':
      return true
    case '-p':
      return matchProtocol(value, packet)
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
