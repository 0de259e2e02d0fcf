/** The peak memory of the command, the server and the agents while an image or a directory of each size is sent. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { writeProject } from '../../support/compose/compose.ts'
import { agentPid } from '../flotilla/machines.ts'
import type { Collector } from '../harness/rounds.ts'
import { APPLY, type BenchContext, expectSuccess, writeRandomFile } from './context.ts'
import { IMAGE } from './startup.ts'

const MACHINES = ['m1', 'm2']
const SAMPLE_MS = 25
const RESET_PEAK = '5'

/** Returns 0 once the process has exited. */
function readPeakMB(pid: number): number {
  try {
    const kibibytes = /^VmHWM:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1] ?? 0
    return (Number(kibibytes) * 1024) / 1e6
  } catch {
    return 0 // ENOENT or ESRCH
  }
}

async function measureCommand(context: BenchContext, args: readonly string[], cwd: string) {
  const { fleet } = context
  const agents = await Promise.all(MACHINES.map((machine) => agentPid(fleet.dataDir, machine)))
  for (const pid of [fleet.pid, ...agents]) writeFileSync(`/proc/${pid}/clear_refs`, RESET_PEAK)
  const startMs = performance.now()
  const command = await context.start(args, cwd)
  let commandMB = 0
  const sampler = setInterval(() => {
    commandMB = Math.max(commandMB, readPeakMB(command.pid))
  }, SAMPLE_MS)
  await expectSuccess(command).finally(() => clearInterval(sampler))
  return {
    seconds: (performance.now() - startMs) / 1_000,
    peaks: { command: commandMB, server: readPeakMB(fleet.pid), agents: Math.max(...agents.map(readPeakMB)) },
  }
}

/** The project builds an image from a directory with one incompressible file. */
async function writeLargeProject(name: string, sizeMiB: number): Promise<string> {
  const directory = writeProject(name, {
    'compose.yaml': 'services:\n  app:\n    build: app\n',
    'app/Dockerfile': `FROM ${IMAGE}\nCOPY data /data\n`,
  })
  await writeRandomFile(join(directory, 'app/data'), sizeMiB)
  return directory
}

export async function measureMemory(context: BenchContext, collect: Collector, sizesMiB: readonly number[]) {
  for (const sizeMiB of sizesMiB) {
    const project = `large${sizeMiB}`
    const directory = await writeLargeProject(project, sizeMiB)
    const record = async (what: string, args: readonly string[]) => {
      const { seconds, peaks } = await measureCommand(context, args, directory)
      collect.add('flotilla', `${what}: time`, 's', seconds)
      for (const [who, peakMB] of Object.entries(peaks)) collect.add(who, `${what}: peak memory`, 'MB', peakMB)
    }
    await record(`image of ${sizeMiB} MiB`, APPLY)
    await record(`import of ${sizeMiB} MiB`, ['volume', 'import', 'pvc/data', '-n', project, '--from', 'app'])
    await context.remove(project, directory)
  }
}
