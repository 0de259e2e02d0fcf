/** Adds delay and loss to all traffic between lab machines. Their links to the test's host stay fast. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import type { Machine } from '../../../bin/lab/index.ts'
import { type LabNames, machineMac, machinePort } from '../../../bin/lab/names.ts'
import { toolEnv } from '../../../lib/os/command.ts'
import { dropFrames } from './lab-network-faults.ts'

export interface LinkQuality {
  readonly roundTripMs: number
  /** The share of frames that is lost in each direction. */
  readonly loss: number
}

const RELAY = join(import.meta.dirname, 'slow-links.py')

/** Lasts until the result is disposed. */
export async function slowDownLinks(
  names: LabNames,
  machines: readonly Pick<Machine, 'name' | 'address'>[],
  { roundTripMs, loss }: LinkQuality,
): Promise<AsyncDisposable> {
  const ports = machines.map(({ name, address }) => {
    const hostNumber = Number(address.split('.').at(-1))
    return `${machinePort(names, hostNumber)}=${machineMac(names, name)}`
  })
  const args = ['netns', 'exec', names.prefix, 'python3', RELAY, String(roundTripMs / 2), String(loss), ...ports]
  const relay = spawn('ip', args, { env: toolEnv, stdio: ['pipe', 'pipe', 'inherit'] })
  const exited = once(relay, 'exit')
  const isReady = await Promise.race([once(relay.stdout, 'data').then(() => true), exited.then(() => false)])
  if (!isReady) throw new Error('cannot relay the frames between the machines')

  const addresses = `{ ${machines.map(({ address }) => address).join(', ')} }`
  await dropFrames(names, [`ip saddr ${addresses} ip daddr ${addresses}`])
  return {
    async [Symbol.asyncDispose]() {
      await dropFrames(names, [])
      relay.stdin.end()
      await exited
    },
  }
}
