import type { MemberReport } from '../../../lib/domain/server-api/control-plane.ts'

/** One member per character, on the hosts m1 (10.0.0.1), m2 and so on: `+` is healthy, `-` dead, and `n` new. */
export function etcdMembers(states: string): MemberReport[] {
  return [...states].map((state, index) => ({
    id: `${index + 1}`,
    name: `m${index + 1}-abcdef`,
    role: 'member',
    answers: state !== '-',
    observedSeconds: state === 'n' ? 0 : 3_600,
    clientUrls: [],
    peerUrls: [`https://10.0.0.${index + 1}:2380`],
    alarms: [],
  }))
}
