#!/usr/bin/env node
import { processContext } from '../lib/tools/cli/context.ts'
import { main } from '../lib/tools/cli/plugin/main.ts'

void main(process.argv.slice(2), processContext())
