//! Background work on rows: conversion, index backfill, table migrations, timers and expiry.

pub(crate) mod backfill;
pub(crate) mod timers;
