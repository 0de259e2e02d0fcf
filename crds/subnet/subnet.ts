import * as z from 'zod'
import { FLOTILLA } from '../group.ts'
import { defineKind, type ObjectOf } from '../kind/kind.ts'
import { Conditions } from '../kind/metadata.ts'

const FIELDS = {
  spec: z.strictObject({
    cidr: z.string().min(1).describe('Address range in CIDR notation, for example 10.244.0.0/16.'),
    prefixLength: z.int().min(1).max(128).optional().describe('Prefix length of each lease. Root Subnet only.'),
    min: z.string().optional().describe('First address of the lowest range to lease. Root Subnet only.'),
    max: z.string().optional().describe('First address of the highest range to lease. Root Subnet only.'),
    backend: z
      .strictObject({
        type: z
          .enum(['vxlan', 'host-gw', 'alloc', 'wireguard'])
          .default('vxlan')
          .describe(
            'vxlan tunnels packets, wireguard also encrypts them and works behind NAT, host-gw routes them directly between machines on one link, and alloc only allocates ranges.',
          ),
        vni: z.int().min(1).max(16_777_215).optional().describe('VXLAN network identifier. Defaults to 1.'),
        port: z
          .int()
          .min(1)
          .max(65_535)
          .optional()
          .describe('UDP port of the tunnel. Defaults to 8472 for vxlan and 51820 for wireguard.'),
        directRouting: z
          .boolean()
          .optional()
          .describe('If true, the vxlan backend routes directly between machines on the same link.'),
      })
      .optional()
      .describe(
        'How packets are forwarded between machines. A change to wireguard takes effect once every machine can make it. Root Subnet only.',
      ),
    mtu: z
      .int()
      .min(576)
      .max(65_535)
      .optional()
      .describe(
        "Largest packet between pods, in bytes. A machine uses less if its interface has no room for it and the tunnel's headers. Root Subnet only.",
      ),
    parent: z.string().optional().describe('Name of the root Subnet that the lease is allocated from. Leases only.'),
    machineName: z.string().optional().describe('Name of the machine that holds the lease. Leases only.'),
    publicIP: z
      .string()
      .optional()
      .describe('Address to which other machines send packets for this range. Leases only.'),
    privateIP: z
      .string()
      .optional()
      .describe("Address of the machine's interface, if publicIP is translated by NAT. Leases only."),
    wireguard: z
      .strictObject({
        publicKey: z.string().describe('Public key of the machine, in base64.'),
        endpoints: z
          .array(z.string())
          .max(8)
          .optional()
          .describe('Addresses and ports that peers try in turn, such as 192.0.2.1:51820 or [2001:db8::1]:51820.'),
      })
      .optional()
      .describe("The machine's WireGuard device. Leases only."),
    vtepMAC: z.string().optional().describe("MAC address of the machine's VXLAN device. Leases only."),
    reservation: z.boolean().optional().describe('If true, the lease never expires. Leases only.'),
  }),
  status: z
    .strictObject({
      expiry: z.string().optional().describe('Time at which the lease expires unless it is renewed.'),
      programmedGeneration: z
        .int()
        .optional()
        .describe('Generation of the lease that the machine has applied to its network.'),
      wireguard: z
        .strictObject({
          disconnected: z
            .array(z.string())
            .describe('Leases with which the machine has no direct session. Their traffic is relayed if possible.'),
        })
        .optional()
        .describe("State of the machine's WireGuard device. Leases only."),
      wireguardCheck: z
        .strictObject({
          requestedAt: z
            .string()
            .optional()
            .describe('Time of the pending switch for which the machine has tried a device.'),
          problem: z.string().optional().describe('Why the machine cannot create a WireGuard device.'),
          portInUse: z.int().optional().describe('The UDP port for WireGuard, if another program uses it.'),
        })
        .optional()
        .describe('Whether the machine can switch to WireGuard. Leases only.'),
      machineState: z
        .enum(['Lost', 'Isolated', 'Removed'])
        .optional()
        .describe('Set while the machine may be unreachable, so that the other machines probe it. Leases only.'),
      connectionResets: z
        .array(
          z.strictObject({
            machineName: z.string().describe('Name of the machine that was unreachable.'),
            time: z.string().describe('Time of the first unanswered probe.'),
            hostNetwork: z.boolean().describe("Whether the machine's own addresses were unreachable too."),
          }),
        )
        .optional()
        .describe('Machines to which this one has aborted connections. They abort their ends on return. Leases only.'),
      free: z.int().optional().describe('Number of ranges that can still be leased. Root Subnet only.'),
      used: z.int().optional().describe('Number of leased ranges. Root Subnet only.'),
      ranges: z
        .array(z.string())
        .optional()
        .describe('The current range, and previous ranges that still contain leases. Root Subnet only.'),
      conditions: Conditions.optional().describe('Conditions of the Subnet, such as Ready.'),
      observedGeneration: z.int().optional().describe('Generation of the spec that this status refers to.'),
    })
    .optional(),
}

export const Subnet = defineKind({
  ...FLOTILLA,
  kind: 'Subnet',
  plural: 'subnets',
  shortNames: ['sn'],
  scope: 'Cluster',
  status: true,
  description:
    'An IP address range: either the root range of the pod network, or a part of it that is leased to one machine.',
  selectableFields: ['spec.machineName', 'spec.parent'],
  fields: () => FIELDS,
  columns: [
    { name: 'CIDR', type: 'string', jsonPath: '.spec.cidr', description: 'Address range.' },
    {
      name: 'Backend',
      type: 'string',
      jsonPath: '.spec.backend.type',
      description: 'How packets are forwarded between machines.',
    },
    { name: 'Machine', type: 'string', jsonPath: '.spec.machineName', description: 'Machine that holds the lease.' },
    {
      name: 'Ready',
      type: 'string',
      jsonPath: '.status.conditions[?(@.type=="Ready")].status',
      description: 'Whether the range is in use.',
    },
    { name: 'Age', type: 'date', jsonPath: '.metadata.creationTimestamp', description: 'Time since creation.' },
  ],
})
export type Subnet = ObjectOf<typeof Subnet>
