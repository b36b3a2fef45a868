package main

import (
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"gamed/internal/cli"
	"gamed/internal/config"
	"gamed/internal/show/demo"
)

func writeCommands(p *page) error {
	var root *cobra.Command
	program := demo.Program()
	extend := program.Extend
	program.Extend = func(command *cobra.Command, e *cli.Env) {
		extend(command, e)
		root = command
	}
	if cli.Run([]string{"--help"}, &cli.Env{Program: program,
		Stdout: io.Discard, Stderr: io.Discard,
	}) != 0 {
		return errors.New("gamed --help has failed")
	}

	p.addBlock("# Commands")
	p.addBlock("`gamed COMMAND --help` prints the same. A server with your own games has these commands too, " +
		"except `demo` and `room ingest`.\n" +
		"It has `show` if it adds that package.")
	var all []*cobra.Command
	for _, group := range root.Groups() {
		p.beginTable(strings.TrimSuffix(group.Title, ":"), "")
		for _, command := range root.Commands() {
			if command.GroupID == group.ID && command.IsAvailableCommand() {
				p.addRow(formatLink(command.CommandPath()), command.Short)
				all = append(all, command)
			}
		}
	}

	for _, command := range all {
		writeCommand(p, command)
	}
	return nil
}

func writeCommand(p *page, command *cobra.Command) {
	p.addBlock("## " + command.CommandPath())
	p.addBlock(quoteCode(command.UseLine()) + ": " + command.Short)
	p.addListing("text", command.Long)
	p.addListing("sh", command.Example)
	writeCommandFlags(p, command)

	for _, child := range command.Commands() {
		if child.IsAvailableCommand() {
			writeCommand(p, child)
		}
	}
}

func writeCommandFlags(p *page, command *cobra.Command) {
	lacksSetting := func(f config.Field) bool { return command.Flag(f.Key) == nil }
	takesSettings := !slices.ContainsFunc(config.Fields(), lacksSetting)
	if takesSettings {
		p.addBlock("It takes the [flags of a node](flags.md).")
	}

	var flags []*pflag.Flag
	command.Flags().VisitAll(func(f *pflag.Flag) {
		_, isSetting := config.Lookup(f.Name)
		isDescribedElsewhere := f.Name == "help" || takesSettings && isSetting
		if !f.Hidden && !isDescribedElsewhere {
			flags = append(flags, f)
		}
	})
	if len(flags) > 0 {
		p.beginTable("flag", "default", "meaning")
	}

	for _, f := range flags {
		argument, usage := pflag.UnquoteUsage(f)
		name := "--" + f.Name + " " + argument
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		value := f.DefValue
		if slices.Contains([]string{"false", "0", "0s", "[]"}, value) {
			value = ""
		}
		p.addRow(quoteCode(name), quoteCode(value), usage)
	}
}

func writeFlags(p *page) error {
	p.addBlock("# The flags of a node")
	p.addBlock("Each flag of `gamed serve` is also an environment variable, and a key in the YAML file that `--config` names:\n" +
		"`--log-level debug`, `GAMED_LOG_LEVEL=debug` or `log-level: debug`. A flag wins over the environment, and that over the file.\n" +
		"`gamed node config` shows the outcome, and `--help` this list.")
	p.addBlock("All nodes should have the same value of a flag that is marked *shared*. `gamed check` warns if they differ.")

	defaults := config.Default()
	shared := defaults.SharedSettings()
	heading := ""
	for _, f := range config.Fields() {
		if f.Heading != heading {
			heading = f.Heading
			p.addBlock("## " + heading)
			p.beginTable("flag", "default", "meaning")
		}

		meaning := f.Doc
		if f.EnvFile != "" {
			meaning += ". " + quoteCode(f.EnvFile) + " may name a file with the value"
		}
		if _, isShared := shared[f.Key]; isShared {
			meaning += " (*shared*)"
		}
		p.addRow(quoteCode("--"+f.Key+" "+f.Arg), quoteCode(f.Default), meaning)
	}
	return nil
}
