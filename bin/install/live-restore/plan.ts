/** Decides how to turn on Docker's live-restore, which keeps containers running while the daemon restarts. Pure. */
import { isDeepStrictEqual } from 'node:util'
import { isRecord } from '../../../crds/kind/record.ts'
import { tryParseObject } from '../../../lib/encoding/json.ts'
import { flagsIn } from '../../../node-agent/network/docker/settings.ts'

export interface DockerState {
  readonly isResponding: boolean
  /** The setting of the running daemon. */
  readonly hasLiveRestore: boolean
  readonly isInSwarm: boolean
  /** Undefined if docker.service does not run the daemon. */
  readonly commandLine: string | undefined
  /** The path of daemon.json. */
  readonly file: string
  /** Empty if the file does not exist. */
  readonly content: string
}

export type Plan =
  | { readonly do: 'nothing' }
  /** The host cannot have live-restore. */
  | { readonly do: 'skip'; readonly reason: string }
  | { readonly do: 'write'; readonly file: string; readonly content: string; readonly previous: string }

const KEY = 'live-restore'

/** `docker` is undefined if it is not installed. Throws if the administrator has to fix something first. */
export function planLiveRestore(docker: DockerState | undefined): Plan {
  if (docker === undefined) return { do: 'skip', reason: 'Docker is not installed' }
  const { hasLiveRestore, commandLine, file, content: previous } = docker
  if (!docker.isResponding) throw new Error('"docker info" fails: run "systemctl start docker" on the host')
  // The reload would succeed, but the daemon would refuse its next start.
  if (docker.isInSwarm) return { do: 'skip', reason: 'Docker does not support it in Swarm mode' }
  if (commandLine === undefined)
    return hasLiveRestore ? { do: 'nothing' } : { do: 'skip', reason: 'the daemon is not run by docker.service' }
  // dockerd refuses to start if a flag is also in the file.
  if (flagsIn(commandLine).has(KEY)) {
    if (hasLiveRestore) return { do: 'nothing' }
    throw new Error(`docker.service passes --${KEY}=false to dockerd: remove that flag, and restart Docker`)
  }
  const content = withLiveRestore(previous, file)
  return hasLiveRestore && content === previous ? { do: 'nothing' } : { do: 'write', file, content, previous }
}

/** Edits the text, to keep its layout and the integers that JavaScript would round, such as unlimited ulimits. */
function withLiveRestore(text: string, file: string): string {
  const settings = parseDaemonFile(text)
  if (!isRecord(settings)) throw new Error(`${file} is not a JSON object: correct it; Docker cannot restart with it`)
  if (settings[KEY] === true) return text
  if (Object.keys(settings).length === 0) return `{\n  "${KEY}": true\n}\n`

  const edited =
    KEY in settings
      ? text.replaceAll(/("live-restore"\s*:\s*)(?:false|null)/g, '$1true')
      : text.replace(/\{(\s*)/, `{$1"${KEY}": true,$1`)
  if (isDeepStrictEqual(parseDaemonFile(edited), { ...settings, [KEY]: true })) return edited
  throw new Error(`cannot edit "${KEY}" in ${file}: set it to true, without quotes`)
}

/** Like Docker, accepts an empty file and a byte order mark, which `trim` removes. */
function parseDaemonFile(text: string): unknown {
  return tryParseObject(text.trim() || '{}')
}
