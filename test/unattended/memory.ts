/** The resident memory of each of Flotilla's processes in a lab fleet. */
import { readdirSync } from 'node:fs'
import { labNames } from '../../bin/lab/names.ts'
import { findDaemons, readProc } from '../soak/processes.ts'
import type { LabFleet } from '../support/lab/lab-fleet.ts'

const MACHINE_ROLES = ['agent', 'names']

function readMebibytes(pid: number | string) {
  const kibibytes = /^VmRSS:\s+(\d+)/m.exec(readProc(pid, 'status'))?.[1]
  return Math.round(Number(kibibytes) / 1024)
}

function findControllers(serverPid: number) {
  return readdirSync('/proc').find((pid) => {
    const isChild = readProc(pid, 'status').includes(`PPid:\t${serverPid}\n`)
    return isChild && readProc(pid, 'cmdline').includes('\0controllers\0')
  })
}

/** In MiB, by process. */
export async function sampleMemory({ product }: LabFleet): Promise<Record<string, number>> {
  const daemons = findDaemons(await labNames(product.dataDir)).filter(({ role }) => MACHINE_ROLES.includes(role))
  const onMachines = daemons.map(({ host, role, pid }) => [`${role} ${host}`, readMebibytes(pid)])
  return {
    server: readMebibytes(product.process.pid),
    controllers: readMebibytes(findControllers(product.process.pid) ?? 0),
    ...Object.fromEntries(onMachines.toSorted()),
  }
}
