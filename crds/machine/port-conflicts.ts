/** The ports of LoadBalancer Services that a machine cannot open, as its agent reports them. */
import * as z from 'zod'

const PortConflict = z.strictObject({
  service: z.string().describe('Namespace and name of the Service, as NAMESPACE/NAME.'),
  port: z.int().min(1).max(65_535).describe('Port number.'),
  protocol: z.enum(['TCP', 'UDP']).describe('Transport protocol.'),
  holder: z
    .enum(['Process', 'HostPort'])
    .describe('What uses the port: a process of the machine, or the hostPort of a pod.'),
})
export type PortConflict = z.output<typeof PortConflict>

export const MAX_PORT_CONFLICTS = 256
export const PortConflicts = z.array(PortConflict).max(MAX_PORT_CONFLICTS)
