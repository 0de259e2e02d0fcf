/** Fetches the CA and the etcd endpoints that a server needs to join the control plane. */
import * as z from 'zod'
import { describeFailure } from '../../../lib/domain/operations/client/failure.ts'
import { callRoute, type Route } from '../../../lib/domain/operations/client/objects.ts'
import { CONTROL_PLANE_PATH, type ControlPlaneCredentials } from '../../../lib/domain/server-api/control-plane.ts'
import { openApi } from '../../cli/client/api.ts'

const Credentials = z.object({
  caCertificate: z.string(),
  caKey: z.string(),
  old: z.object({ certificate: z.string(), key: z.string() }).optional(),
  endpoints: z.array(z.string()).min(1),
})

const CREDENTIALS: Route<unknown> = { method: 'GET', path: `${CONTROL_PLANE_PATH}/credentials` }

/** Requires an admin kubeconfig. Errors never include the response, which contains keys. */
export async function fetchCredentials(kubeconfig: string): Promise<ControlPlaneCredentials> {
  const api = openApi({ kubeconfig }, process.env)
  try {
    const parsed = Credentials.safeParse(await callRoute(api, CREDENTIALS))
    if (!parsed.success) throw new Error('the response is not from a Flotilla server')
    return parsed.data
  } catch (cause) {
    throw new Error(`cannot join ${api.server}: ${describeFailure(cause)}`, { cause })
  } finally {
    await api.close()
  }
}
