// Runs alone: a serving node that is short of CPU sends the new node to the registry.

import { describeNewNodes } from './new-node-cases.ts'

describeNewNodes('eks')
