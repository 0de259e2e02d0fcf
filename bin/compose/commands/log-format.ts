/** Formats log lines as Compose does: `web-1  | message`. */
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { serviceName } from '../../../lib/domain/operations/compose/state.ts'
import { isActive } from '../../../lib/domain/workloads/pod-state.ts'
import { printable } from '../../../lib/util/printable.ts'
import { colours } from '../../cli/journal/journal-source.ts'
import type { JournalLine } from '../../cli/journal/log-types.ts'
import { type Output, plain } from '../../cli/terminal/output.ts'
import type { DeployedService } from './deployed.ts'

export interface LogFormatOptions {
  readonly timestamps?: boolean
  readonly logPrefix?: boolean
  readonly color?: boolean
  readonly output?: string
}

export interface LogFormat {
  /** Call it for each change of a pod. A new one gets the lowest number that no active replica has. */
  addPod(pod: Pod): void
  render(line: JournalLine): string
}

export function createLogFormat(
  { isTerminal, paint }: Pick<Output, 'isTerminal' | 'paint'>,
  services: readonly DeployedService[],
  { timestamps, logPrefix = true, color = true, output }: LogFormatOptions,
): LogFormat {
  const labels = new Map<string, string>()
  for (const { name, containers } of services)
    for (const [at, container] of containers.entries()) labels.set(container.name, `${name}-${at + 1}`)
  const width = Math.max(0, ...[...labels.values()].map((label) => label.length))
  const activePods = new Set<string>()
  const findFreeLabel = (service: string | undefined): string => {
    const taken = new Set([...activePods].map((name) => labels.get(name)))
    let number = 1
    while (taken.has(`${service}-${number}`)) number++
    return `${service}-${number}`
  }
  const colorize = color && paint !== plain ? colours() : (_line: JournalLine, text: string) => text
  return {
    addPod: (pod) => {
      const { name } = pod.metadata
      if (!labels.has(name)) labels.set(name, findFreeLabel(serviceName(pod)))
      if (isActive(pod)) activePods.add(name)
      else activePods.delete(name)
    },
    render: (line) => {
      if (output === 'json') return JSON.stringify(line)
      const { pod = '', timestampUs, message } = line
      const prefix = logPrefix ? colorize(line, `${(labels.get(pod) ?? pod).padEnd(width)}  | `) : ''
      const time = timestamps ? `${new Date(timestampUs / 1_000).toISOString()} ` : ''
      return prefix + time + (isTerminal ? printable(message) : message)
    },
  }
}
