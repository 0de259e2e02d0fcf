/** A client that calls Services throughout an operation, to judge it independently of the status that the fleet reports. */
import { setTimeout as delay } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import { until } from '../until.ts'
import { DIRECTORY, type Shell } from './workloads.ts'

export interface ServiceClient extends AsyncDisposable {
  /** The distinct successful responses of a Service: `VERSION TIME`, where the time identifies a replica's start. */
  responses(service: string): Promise<Set<string>>
  /** Resolves like `operation`, but rejects as soon as a request has failed. */
  during<T>(operation: Promise<T>): Promise<T>
  /** Waits for this many further requests to each Service, then asserts that none has failed. Returns their total. */
  assertNoFailure(furtherRequests?: number): Promise<number>
}

const UNIT = 'availability-client.service'
const LOG = `${DIRECTORY}/requests.log`
const CHECK_INTERVAL_MS = 2_000
const TIMEOUT_MS = 30_000

/**
 * Runs the client on a machine that does not reboot, independently of its agent. `clusterIps` is by Service name.
 * Requests are judged from the moment when all Services have responded.
 */
export async function startServiceClient(
  shell: Shell,
  clusterIps: Readonly<Record<string, string>>,
): Promise<ServiceClient> {
  const targets = Object.entries(clusterIps).map(([name, address]) => `${name}=${address}:80`)
  const flags = `--quiet --collect --unit=${UNIT} --property=StandardOutput=append:${LOG}`
  await shell(`: >${LOG}; systemd-run ${flags} /usr/bin/perl ${DIRECTORY}/client.pl ${targets.join(' ')}`)
  const countRequests = async (): Promise<number> => Number(await shell(`wc -l <${LOG}`))
  const find = async (pattern: string): Promise<string[]> =>
    (await shell(`grep '${pattern}' ${LOG} | sort -u`)).split('\n').filter(Boolean)
  const responses = async (service: string): Promise<Set<string>> => {
    const prefix = `${service} ok `
    return new Set((await find(`^${prefix}`)).map((line) => line.slice(prefix.length)))
  }
  for (const service of Object.keys(clusterIps))
    await until(async () => (await responses(service)).size, { what: `${service} responds`, timeoutMs: TIMEOUT_MS })
  await shell(`: >${LOG}`)
  const checkLog = async (): Promise<void> => {
    const failures = await find(' failed ')
    assert.is(failures.length, 0, `requests failed:\n${failures.join('\n')}`)
  }
  return {
    responses,
    during: async (operation) => {
      const settled = Promise.allSettled([operation])
      while (!(await Promise.race([settled, delay(CHECK_INTERVAL_MS)]))) await checkLog()
      await checkLog()
      return operation
    },
    assertNoFailure: async (furtherRequests = 20) => {
      const total = (await countRequests()) + furtherRequests * targets.length
      const isDecided = async (): Promise<boolean> =>
        (await countRequests()) >= total || (await find(' failed ')).length > 0
      await until(isDecided, { what: 'the client keeps calling', timeoutMs: TIMEOUT_MS })
      await checkLog()
      return total
    },
    [Symbol.asyncDispose]: async () => void (await shell(`systemctl stop ${UNIT}`)),
  }
}
