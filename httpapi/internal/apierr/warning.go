package apierr

// Warning says why a request that has succeeded didn't do what its client probably expects. The zero Warning is none.
type Warning struct {
	// Code is one of package wire's codes of warnings.
	Code, Text string
}

// Warn returns a warning, which is zero if the text is empty.
func Warn(code, text string) Warning {
	if text == "" {
		return Warning{}
	}
	return Warning{code, text}
}

// Codes returns the warning's code as the field warning_codes has it.
func (w Warning) Codes() []string {
	if w.Code == "" {
		return nil
	}
	return []string{w.Code}
}
