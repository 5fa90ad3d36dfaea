package main

import (
	"errors"
	"slices"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
)

// readLikeConfig makes the flags of cmd and its subcommands take durations and numbers in the forms of the configuration.
func readLikeConfig(cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if kind := f.Value.Type(); kind == "duration" || kind == "int" {
			f.Value = configForm{f.Value}
			if f.DefValue == "0s" {
				f.DefValue = "0" // which the help leaves out
			}
		}
	})
	for _, sub := range cmd.Commands() {
		readLikeConfig(sub)
	}
}

// configForm is a duration that may be written as 1 day, or a number that a leading zero does not make octal.
type configForm struct{ pflag.Value }

func (f configForm) Set(text string) error {
	if f.Type() == "duration" {
		d, err := config.ParseDuration(text)
		if err != nil {
			return errors.New("want a duration like 500ms, 10s, 5m, 12h or 7d")
		}
		text = d.String()
	} else if n, err := strconv.Atoi(text); err == nil {
		text = strconv.Itoa(n)
	}
	return f.Value.Set(text)
}

// sameCommand returns the running command for a shell, without some of its flags. URLs lose their passwords.
func sameCommand(cmd *cobra.Command, without ...string) string {
	command := cmd.CommandPath()
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if !slices.Contains(without, f.Name) {
			command += flagText(f)
		}
	})
	return command
}

// flagText returns a flag as a shell needs it, after a space.
func flagText(f *pflag.Flag) (text string) {
	values := []string{f.Value.String()}
	if list, isList := f.Value.(pflag.SliceValue); isList {
		values = list.GetSlice()
	}

	for _, value := range values {
		switch f.Name {
		case "url", "postgres-url":
			value, _ = config.WithoutPasswords(config.CleanPostgresURL(value))
		case "nats-url":
			value = config.WithoutNATSLogins(value)
		}

		text += " --" + f.Name
		if f.NoOptDefVal == "" {
			text += " " + shquote.Word(value)
		} else if value != f.NoOptDefVal {
			text += "=" + shquote.Word(value)
		}
	}
	return text
}
