//! Executes a fault plan, and logs each step with its time.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, bail};
use environment::{Environment, Instant};

use crate::links::Flow;
use crate::nodes::Nodes;
use crate::plan::{Fault, NODES, Plan, Step, Target};

/// The fault injector.
pub struct Faults {
    pub nodes: Nodes,
    pub environment: Environment,
    pub started: Instant,
    /// The number of injected faults, by name.
    pub done: BTreeMap<String, u32>,
}

/// The time to wait for a leader when a fault targets it. If there is still no leader, the fault targets the first
/// node.
const LEADER_MAX: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(20);

impl Faults {
    pub fn log(&self, text: &str) {
        let since = self.environment.clock.now() - self.started;
        println!("{:7.2} s  {text}", since.as_secs_f64());
    }

    /// Executes steps until `time` has passed and every kind of fault has occurred, then clears all faults.
    pub async fn execute(&mut self, plan: &Plan, time: Duration) -> anyhow::Result<()> {
        let end = self.environment.clock.now() + time;
        for (number, step) in plan.steps.iter().enumerate() {
            if number >= plan.every_kind && self.environment.clock.now() >= end {
                break;
            }
            self.environment.sleep(step.after).await;
            let victim = self.victim(step.target).await;
            let who = &self.nodes.nodes[victim].name;
            let beside = if step.kills_second_node {
                ", and SIGKILL for another"
            } else {
                ""
            };
            let lasts = step.lasts.as_millis();
            self.log(&format!("{who}: {} for {lasts} ms{beside}", step.fault));
            let result = self.execute_step(step, victim).await;
            result.with_context(|| step.fault.to_string())?;
            self.nodes.check_running()?;
            *self.done.entry(step.fault.to_string()).or_default() += 1;
        }
        self.heal().await
    }

    async fn victim(&self, target: Target) -> usize {
        let deadline = self.environment.clock.now() + LEADER_MAX;
        loop {
            let found = match target {
                Target::Node(number) => Some(number),
                Target::Leader => self.nodes.leader().await,
            };
            if let Some(number) = found {
                return number;
            }
            if self.environment.clock.now() > deadline {
                return 0;
            }
            self.environment.sleep(POLL).await;
        }
    }

    async fn execute_step(&mut self, step: &Step, victim: usize) -> anyhow::Result<()> {
        self.begin(step.fault, victim).await?;
        if step.kills_second_node {
            self.environment.sleep(step.lasts / 2).await;
            let other = (victim + 1) % NODES;
            self.nodes.nodes[other].kill()?;
            self.environment.sleep(step.lasts / 4).await;
            self.nodes.nodes[other].spawn()?;
            self.environment.sleep(step.lasts / 4).await;
        } else {
            self.environment.sleep(step.lasts).await;
        }
        self.end(step.fault, victim)?;
        for node in &mut self.nodes.nodes {
            node.ensure_serving().await?;
        }
        Ok(())
    }

    async fn begin(&mut self, fault: Fault, victim: usize) -> anyhow::Result<()> {
        let links = self.nodes.links.clone();
        let node = &mut self.nodes.nodes[victim];
        match fault {
            Fault::Kill => node.kill()?,
            Fault::KillAll => {
                for node in &mut self.nodes.nodes {
                    node.kill()?;
                }
            }
            Fault::Terminate => node.terminate().await?,
            Fault::Pause => node.pause()?,
            Fault::Cut(way) => links.set_peers(victim, way, Flow::Cut),
            Fault::Stall(way) => links.set_peers(victim, way, Flow::Stalled),
            Fault::Reset => links.reset_peers(victim),
            Fault::StallClients => links.stall_clients(victim),
            Fault::FillDisk => self.fill_disk(false)?,
            Fault::FillDiskCompletely => self.fill_disk(true)?,
            Fault::FillDiskAndKill => {
                node.kill()?;
                self.fill_disk(true)?;
                // The node waits for free disk space before it serves.
                self.nodes.nodes[victim].spawn()?;
            }
        }
        Ok(())
    }

    fn end(&mut self, fault: Fault, victim: usize) -> anyhow::Result<()> {
        match fault {
            Fault::Kill | Fault::KillAll | Fault::Terminate => {
                for node in self.nodes.nodes.iter_mut().filter(|node| !node.is_running()) {
                    node.spawn()?;
                }
            }
            Fault::Pause => self.nodes.nodes[victim].resume(),
            Fault::StallClients => {
                // Discard the data that was buffered during the stall.
                self.nodes.links.reset_clients(victim);
                self.nodes.links.open_all();
            }
            Fault::Cut(_) | Fault::Stall(_) | Fault::Reset => self.nodes.links.open_all(),
            Fault::FillDisk | Fault::FillDiskCompletely | Fault::FillDiskAndKill => self.empty_disk()?,
        }
        Ok(())
    }

    fn fill_disk(&self, whole: bool) -> anyhow::Result<()> {
        let Some(disk) = &self.nodes.disk else {
            bail!("no size-limited disk is available");
        };
        let free = disk.fill(whole, &self.environment)?;
        self.log(&format!("    {free} bytes are free"));
        Ok(())
    }

    fn empty_disk(&self) -> anyhow::Result<()> {
        match &self.nodes.disk {
            Some(disk) => Ok(disk.empty()?),
            None => Ok(()),
        }
    }

    /// Clears all faults, and waits until every node serves.
    async fn heal(&mut self) -> anyhow::Result<()> {
        self.nodes.links.open_all();
        self.empty_disk()?;
        for node in &mut self.nodes.nodes {
            node.resume();
            if !node.is_running() {
                node.spawn()?;
            }
            node.ensure_serving().await?;
        }
        self.log("all faults are cleared");
        Ok(())
    }
}
