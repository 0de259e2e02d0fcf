/** The flags that `compose exec` and `compose run` share. */
import { DOCKER_SESSIONS } from '../../../crds/machine/agent-features.ts'
import type { ExecSettings } from '../../../lib/domain/agent-api/exec-settings.ts'
import { readFleetInfo } from '../../../lib/domain/operations/client/fleet-info.ts'
import type { Client } from '../../../lib/domain/operations/workloads/members.ts'
import type { StreamOptions } from '../../cli/machines/exec.ts'
import type { Io } from '../../cli/terminal/io.ts'
import type { ProjectFlags } from './project-name.ts'

export interface ProcessOptions extends ProjectFlags, ExecSettings {
  readonly tty?: boolean
  readonly interactive?: boolean
}

/** A terminal would corrupt piped data, so it is allocated only if both ends are terminals. */
export function chooseStreams(
  io: Io,
  { detach, tty = true, interactive = true }: ProcessOptions,
): Required<StreamOptions> {
  const stdin = interactive && !detach
  return { stdin, tty: stdin && tty && io.stdin.isTTY === true && io.stdout.isTTY === true }
}

/** `-e NAME` passes on the caller's value, if there is one. */
export function resolveVariables(io: Io, { env = [] }: ProcessOptions): [name: string, value: string][] {
  return env.flatMap((entry): [string, string][] => {
    const [name = '', ...parts] = entry.split('=')
    const value = parts.length > 0 ? parts.join('=') : io.env[name]
    return value === undefined ? [] : [[name, value]]
  })
}

/** Users of kubectl put `--` before the command. */
export function withoutSeparator(words: readonly string[]): readonly string[] {
  return words[0] === '--' ? words.slice(1) : words
}

/** Whether the server and the agent of `machine`, or else all agents that can run a new pod, have the feature. */
export async function supportsDockerSessions(client: Client, machine?: string): Promise<boolean> {
  const { machines } = await readFleetInfo(client)
  const candidates = machines?.filter(({ name, acceptsPods }) => (machine ? name === machine : acceptsPods))
  return candidates?.every(({ agentFeatures }) => agentFeatures?.includes(DOCKER_SESSIONS) ?? true) ?? false
}
