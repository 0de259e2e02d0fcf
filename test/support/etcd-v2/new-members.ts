import { join } from 'node:path'
import { freePorts } from '../network/free-ports.ts'
import { type RunningProcess, startProcess } from '../processes/process.ts'
import { commandPath } from '../requirements.ts'
import { tempDir } from '../temp-dir.ts'

export interface NewMember {
  readonly clientUrl: string
  readonly process: RunningProcess
  stop(): Promise<unknown>
}

export async function startMembers(names: readonly string[], url: string): Promise<NewMember[]> {
  const ports = await freePorts(names.length * 2)
  const pair = (at: number): [number, number] => [ports[2 * at] ?? 0, ports[2 * at + 1] ?? 0]
  return Promise.all(names.map((name, at) => startMember(name, url, pair(at))))
}

/** Starts a member from the discovery URL. Port 0 cannot be used, because the peer port must be advertised. */
async function startMember(name: string, url: string, [client, peer]: readonly [number, number]): Promise<NewMember> {
  const [clientUrl, peerUrl] = [`http://127.0.0.1:${client}`, `http://127.0.0.1:${peer}`]
  const running = await startProcess([
    ...[commandPath('etcd') ?? 'etcd', '--name', name, '--data-dir', join(tempDir(), name), '--discovery', url],
    ...['--listen-client-urls', clientUrl, '--advertise-client-urls', clientUrl],
    ...[
      '--listen-peer-urls',
      peerUrl,
      '--initial-advertise-peer-urls',
      peerUrl,
      '--enable-v2',
      '--discovery-fallback',
      'exit',
    ],
  ])
  return { clientUrl, process: running, stop: () => running.stop('SIGKILL') }
}
