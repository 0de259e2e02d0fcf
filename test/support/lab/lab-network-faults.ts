/**
 * Network partitions for a lab. Frames are dropped at the bridge, so the machine sees only packet loss and a partition
 * survives reboots. The rules are in the lab's network namespace and are removed with it.
 */

import { type LabNames, machineNetns, machinePort } from '../../../bin/lab/names.ts'
import { limiter } from '../../../lib/async/limiter.ts'
import { runOrThrow } from '../../../lib/os/command.ts'

/** `in`: nothing reaches the machine. `out`: nothing that it sends arrives. */
export type Cut = 'in' | 'out' | 'both'

export interface NetworkFaults {
  /** Replaces an earlier cut of this machine. */
  cut(machine: string, direction: Cut): Promise<void>
  heal(machine: string): Promise<void>
  /** Partitions the control plane from all machines. The machines still reach each other. */
  cutControlPlane(direction?: Cut): Promise<void>
  healAll(): Promise<void>
}

export function networkFaults(names: Promise<LabNames>): NetworkFaults {
  const cuts = new Map<string, Cut>()
  const ports = new Map<string, string>()
  const portOf = async (machine: string): Promise<string> => {
    const port = ports.get(machine) ?? machinePort(await names, await hostNumber(await names, machine))
    ports.set(machine, port)
    return port
  }
  /** Serialized, so that an older ruleset cannot overwrite a newer one. */
  const inTurn = limiter(1)
  const apply = () => inTurn(async () => dropFrames(await names, listMatches(cuts)))
  return {
    cut: async (machine, direction) => {
      cuts.set(await portOf(machine), direction)
      await apply()
    },
    heal: async (machine) => {
      if (cuts.delete(await portOf(machine))) await apply()
    },
    cutControlPlane: async (direction = 'both') => {
      cuts.set((await names).rootPort, direction)
      await apply()
    },
    healAll: async () => {
      if (cuts.size === 0) return
      cuts.clear()
      await apply()
    },
  }
}

/** Drops the frames that match one of the nftables expressions. Replaces all previous rules in one transaction. */
export async function dropFrames({ prefix }: LabNames, matches: readonly string[]): Promise<void> {
  const rules = matches.map((match) => `${match} drop`)
  const chain = ['type filter hook forward priority 0; policy accept;', ...rules].join('\n')
  const input = `add table bridge faults\ndelete table bridge faults\ntable bridge faults {\nchain forward {\n${chain}\n}\n}\n`
  await runOrThrow('ip', ['netns', 'exec', prefix, 'nft', '--file', '-'], { input })
}

/** The last byte of the machine's address, which also names its bridge port. */
async function hostNumber(names: LabNames, machine: string): Promise<number> {
  const text = await runOrThrow('ip', ['-n', machineNetns(names, machine), '-4', '-oneline', 'address', 'show', 'eth0'])
  const number = /inet \d+\.\d+\.\d+\.(\d+)\//.exec(text)?.[1]
  if (number === undefined) throw new Error(`${machine} has no address: ${text}`)
  return Number(number)
}

function listMatches(cuts: ReadonlyMap<string, Cut>): string[] {
  return [...cuts].flatMap(([port, direction]) => [
    ...(direction === 'in' ? [] : [`iifname "${port}"`]),
    ...(direction === 'out' ? [] : [`oifname "${port}"`]),
  ])
}
