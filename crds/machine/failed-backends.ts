/** The endpoints to which a machine's ingress proxy cannot connect. Successes are not stored, so they cost no writes. */
import * as z from 'zod'

export const MAX_FAILED_BACKENDS = 40

export const FailedBackend = z.strictObject({
  service: z.string().describe('Namespace and name of the Service, as NAMESPACE/NAME.'),
  portName: z.string().describe("Name of the Service's port. Empty if it has none."),
  address: z.string().describe('Address of the endpoint, as listed in its EndpointSlice.'),
  port: z.int().describe('TCP port of the endpoint.'),
  answer: z.enum(['refused', 'silent']).describe('Whether connections are refused or get no response.'),
  isLast: z.boolean().describe('True if the proxy reaches no other endpoint of that port of the Service.'),
  since: z.string().describe('Time of the first failed connection.'),
})
export type FailedBackend = z.output<typeof FailedBackend>
